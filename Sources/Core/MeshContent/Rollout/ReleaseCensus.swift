// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Counts, at a central server, the sites that serve each release.
///
/// A status record outlives its server's membership, so only those of listed servers count.
struct ReleaseCensus: Sendable {
    private static let interval: Duration = .seconds(60)

    /// The site of each server that gets its patches here; nil until the fleet has been listed.
    private var sites: [NodeID: String]?
    private var listedAt: Instant?

    /// Whether the fleet should be listed again.
    func isDue(at now: Instant) -> Bool { listedAt.map { now.since($0) >= Self.interval } ?? true }

    mutating func expire() { listedAt = nil }

    /// - Parameter owned: the sites of this server's shard; nil if it sees every site.
    mutating func list(
        _ fleet: [RolloutMember], except ownSite: String, owned: [SiteRange]?, at now: Instant
    ) {
        var sites: [NodeID: String] = [:]
        for member in fleet where member.site != ownSite {
            let isOwned: Bool = owned?.contains { $0.contains(site: member.site) } ?? true
            if isOwned { sites[member.node] = member.site }
        }
        self.sites = sites
        listedAt = now
    }

    /// The number of sites for each release of a channel; nil until the fleet has been listed.
    func demand(
        in channel: String, _ statuses: [NodeID: [ChannelProgress]]
    ) -> [ReleaseNumber: Int]? {
        guard let sites else { return nil }
        var serving: [ReleaseNumber: Set<String>] = [:]
        for (node, site) in sites {
            guard let status = statuses[node]?.first(where: { $0.channel == channel }) else {
                continue
            }
            if let active = status.active { serving[active, default: []].insert(site) }
            // A site activates a downloaded release even while it is offline.
            if status.phase == .ready { serving[status.target, default: []].insert(site) }
        }
        return serving.mapValues(\.count)
    }
}
