// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshContent
import MeshTrust

/// Finds the publish keys in use. A release for one site exists only in that site's partition.
struct FleetCharters {
    let client: NodeClient
    let root: RootDocument

    /// The charter of each partition's latest release, for the given channels or for all.
    func latest(of channels: [String]? = nil) async throws -> [Charter] {
        var charters: [Charter] = []
        for client in try await clients() {
            let view: ContentView = try await client.content()
            if let gap = view.missing?.first { throw Failure("\(gap.message); nothing was done") }
            let listed: Set<String> = Set(
                view.channels.filter { !$0.releases.isEmpty }.map(\.channel))
            for channel in channels ?? view.channels.map(\.channel) {
                if let signed = try await Publication.latest(client, channel, root: root) {
                    charters.append(signed.charter)
                } else if listed.contains(channel) {
                    throw Failure(
                        "cannot fetch the latest release of '\(channel)' from its partition; nothing was done. Connect to a server of 0.3.0 or later, with the admin socket or a token that has _mesh:r"
                    )
                }
            }
        }
        return charters
    }

    private func clients() async throws -> [NodeClient] {
        do { return try await PartitionClients(client).all } catch let problem as Problem
            where problem.status == 403
        {
            // A token for content cannot list the partitions, but sees the channels of all.
            return [client]
        }
    }
}
