// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Which central site is responsible for which sites, according to the known certificates.
///
/// The centre can be split into shards, each serving a range of the slots to which site names hash.
/// Where ranges overlap, the oldest shard owns the slots. A new shard therefore owns nothing while
/// it copies its predecessor's records, and takes over once the predecessor's last server has left.
package struct ShardMap: Equatable, Sendable {
    /// The central servers of one site.
    package struct Shard: Equatable, Sendable {
        package let site: String
        /// The sites that it may hold.
        package let range: SiteRange
        /// Its current members, ascending.
        package let servers: [NodeID]
    }

    package struct OwnedRange: Hashable, Sendable {
        package let range: SiteRange
        /// The shard's site; nil if no shard covers the range.
        package let owner: String?
    }

    /// Oldest first.
    package let shards: [Shard]
    /// All slots, ascending.
    package let ownedRanges: [OwnedRange]
    /// Whether any current member was enrolled as a server of a shard.
    package let isSharded: Bool

    /// - Parameters:
    ///   - tickets: of all central servers, even former ones. The oldest dates its shard.
    ///   - isMember: whether a server has neither left nor been revoked.
    package init(_ tickets: [NodeID: Ticket], isMember: (NodeID) -> Bool) {
        let sites = Dictionary(grouping: tickets, by: \.value.site)
        let dated = sites.compactMap { site, all -> (serial: [UInt8], shard: Shard)? in
            let all = all.sorted { $0.value.serial.lexicographicallyPrecedes($1.value.serial) }
            let members = all.filter { isMember($0.key) }
            guard let range = members.first?.value.servedRange else { return nil }
            let shard = Shard(site: site, range: range, servers: members.map(\.key).sorted())
            return (all[0].value.serial, shard)
        }
        shards = dated.sorted { $0.serial.lexicographicallyPrecedes($1.serial) }.map(\.shard)
        ownedRanges = Self.ownedRanges(of: shards)
        isSharded = tickets.contains { $0.value.shard != nil && isMember($0.key) }
    }

    private static func ownedRanges(of shards: [Shard]) -> [OwnedRange] {
        let ends = shards.map(\.range.slots).flatMap {
            [Int($0.lowerBound), Int($0.upperBound) + 1]
        }
        let bounds = Set(ends + [0, SiteRange.all.slots.count]).sorted()
        var ownedRanges: [OwnedRange] = []
        for (start, end) in zip(bounds, bounds.dropFirst()) {
            var low = UInt16(start)
            let owner = shards.first { $0.range.slots.contains(low) }?.site
            if let last = ownedRanges.last, last.owner == owner {
                low = ownedRanges.removeLast().range.slots.lowerBound
            }
            ownedRanges.append(OwnedRange(range: SiteRange(low...UInt16(end - 1)), owner: owner))
        }
        return ownedRanges
    }

    package func ownedRange(of site: String) -> OwnedRange {
        let slot = SiteRange.slot(of: site)
        return ownedRanges.first { $0.range.slots.contains(slot) }
            ?? OwnedRange(range: .all, owner: nil)
    }

    package func ranges(ownedBy site: String) -> [SiteRange] {
        ownedRanges.filter { $0.owner == site }.map(\.range)
    }

    /// Whether a server of `site` has to involve other shards to see every site.
    package func needsOtherShards(from site: String) -> Bool {
        isSharded && ownedRanges.contains { $0.owner != site }
    }
}
