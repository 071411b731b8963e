// SPDX-License-Identifier: Apache-2.0

import MeshClient

extension ChannelView {
    /// The releases in use whose files are here, and that no reachable server reports to have.
    var soleReleases: [ReleaseView] {
        releases.indices.filter { index in
            let release: ReleaseView = releases[index]
            let successors: [ReleaseView] = releases[(index + 1)...].filter {
                $0.audience == release.audience || $0.audience == "@all"
            }
            let isInUse: Bool =
                release.release == own.active
                || successors.allSatisfy { $0.activateAt != nil && $0.release != own.active }
            let isElsewhere: Bool = servers.contains { server in
                server.reachable != false
                    && (server.active == release.release
                        || (server.target == release.release && server.phase == .ready)
                        || successors.contains { $0.release == server.active })
            }
            return release.isHere && isInUse && !isElsewhere
        }.map { releases[$0] }
    }
}
