// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshHealth
internal import MeshMembership
internal import MeshTrust

extension FleetService {
    /// The sites that are offline or slow to deliver their records, so that a query across all
    /// sites may miss recent writes. Covers only the sites served by this shard of the centre.
    package func staleSites(in shards: ShardService) async throws -> StaleSites {
        let shardNames: Set<String> = Set(shards.map.shards.map(\.site))
        let sites: [StaleSites.Site] = try await healthSnapshot().assessment.sites
            .filter {
                // Each shard is itself a site. Keep this shard and the edge sites that it serves.
                shardNames.contains($0.site) ? $0.site == shards.localShard : shards.serves($0.site)
            }
            .compactMap { StaleSites.Site($0) }
        return StaleSites(total: sites.count, sites: sites)
    }
}

extension StaleSites.Site {
    /// Nil if the site delivers its records, or has no server that could have any.
    fileprivate init?(_ health: SiteHealth) {
        guard !health.servers.isEmpty else { return nil }
        let unsent: PendingRecords? = health.unsent
        let state: String
        var duration: Duration? = health.outageDuration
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
