// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshHealth
internal import MeshMembership
internal import MeshTrust

extension FleetService {
    /// The sites that are offline or slow to deliver their records, so that a query across all
    /// sites may miss recent writes. Covers only the sites served by this shard of the centre.
    package func staleSites(in partitions: PartitionService) async throws -> StaleSites {
        let central: Set<String> = Set(partitions.map.partitions.map(\.site))
        let sites: [StaleSites.Site] = try await survey().assessment.sites
            .filter {
                // Each shard is itself a site. Keep this shard and the edge sites that it serves.
                central.contains($0.site) ? $0.site == partitions.home : partitions.serves($0.site)
            }
            .compactMap { StaleSites.Site($0) }
        return StaleSites(total: sites.count, sites: sites)
    }
}

extension StaleSites.Site {
    /// Nil if the site delivers its records, or has no server that could store any.
    fileprivate init?(_ health: SiteHealth) {
        guard !health.servers.isEmpty else { return nil }
        let unsent: PendingRecords? = health.unsent
        let state: String
        var duration: Duration? = health.inVerdictFor
        if health.verdict == .dark {
            state = "offline"
        } else if health.verdict == .partly {
            state = "partly_offline"
        } else if let unsent, unsent.isStalled {
            (state, duration) = ("behind", unsent.age)
        } else if health.issues.contains(where: { $0.code == .silent || $0.code == .suspect }) {
            state = "silent"
        } else {
            return nil
        }
        self.init(
            site: health.site, state: state,
            seconds: duration.map { Double($0.components.seconds) },
            unsent: unsent?.count)
    }
}
