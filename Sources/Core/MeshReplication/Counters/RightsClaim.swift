// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Records that a server has taken over rights from a former or absent server. *Rights* are the
/// amount that a server may subtract from a bounded counter.
///
/// If B takes over A's 5 units, B's claim moves 5 from A's balance to its own, so A cannot subtract
/// them again when it returns. Claims are stored in an extension field (`tag`) of B's record of the
/// counter. See the article `CounterFormat`.
package struct RightsClaim: Hashable, Sendable {
    package static let tag: UInt8 = 139
    /// The most claims that fit into one extension field.
    static let countMax: Int = 40
    /// The limit when merging the claims of earlier generations. It leaves space for new claims.
    static let mergedCountMax: Int = 24

    /// The claimant's writer generation. Each generation keeps its own total for each source.
    let generation: WriterGeneration
    /// The previous holder's `CounterCell.Transfer.shortID`.
    let source: UInt64
    let amount: Int64

    /// An upper bound of the bytes that `count` more claims add to a record, at 28 bytes each.
    package static func bytesMax(for count: Int) -> Int { min(count, countMax) * 28 }

    func hasSameKey(as other: RightsClaim) -> Bool {
        generation == other.generation && source == other.source
    }

    /// Merges the claims of one server. Totals only grow, so the greatest is the latest.
    static func merged(_ claims: [RightsClaim]) -> [RightsClaim] {
        let sorted: [RightsClaim] = claims.sorted {
            ($0.generation, $0.source, $1.amount) < ($1.generation, $1.source, $0.amount)
        }
        return sorted.reduce(into: []) { merged, claim in
            if merged.last?.hasSameKey(as: claim) != true { merged.append(claim) }
        }
    }

    /// Reads a record's claims. A malformed list counts as empty.
    static func list(in extensions: Extensions) -> [RightsClaim] {
        guard let bytes = extensions[tag] else { return [] }
        do throws(WireError) {
            var reader = WireReader(bytes)
            var list: [RightsClaim] = []
            for _ in 0..<(try reader.count("claims", limit: countMax)) {
                let (generation, source) = (WriterGeneration(try reader.u64()), try reader.u64())
                let amount = Int64(clamping: try reader.varint())
                guard (1...CounterSpecification.amountMax).contains(amount) else { return [] }
                list.append(RightsClaim(generation: generation, source: source, amount: amount))
            }
            try reader.finish()
            return list
        } catch { return [] }
    }

    static func adding(_ list: [RightsClaim], to extensions: Extensions) -> Extensions {
        if list.isEmpty { return extensions }
        var writer = WireWriter()
        writer.count(min(list.count, countMax))
        for claim in list.prefix(countMax) {
            writer.u64(claim.generation.value)
            writer.u64(claim.source)
            writer.varint(UInt64(claim.amount))
        }
        return extensions.setting(Extensions.Field(tag: tag, bytes: writer.bytes))
    }
}

extension CounterCell {
    /// Adds a claim for each amount that this cell's server inherits.
    ///
    /// A claim that would exceed a limit is omitted. The server may still subtract that amount, but
    /// its recorded balance can then become negative.
    package mutating func claim(
        _ inherited: [CounterRights.Holder], in generation: WriterGeneration
    ) {
        for holder in inherited {
            let earlier = claims.first {
                $0.generation == generation && $0.source == holder.shortID
            }
            // Bounded: each amount is below 2^53, so the sum fits in an Int64.
            let total: Int64 = (earlier?.amount ?? 0) + holder.amount
            guard total <= CounterSpecification.amountMax,
                earlier != nil || claims.count < RightsClaim.countMax
            else { continue }
            let added = RightsClaim(generation: generation, source: holder.shortID, amount: total)
            claims = RightsClaim.merged(claims + [added])
        }
    }
}
