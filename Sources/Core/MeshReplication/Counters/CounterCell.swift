// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

package struct Increment: Hashable, Sendable {
    /// Derived from the idempotency key, so a retry at another server has the same ID.
    package let id: UInt64
    /// Zero for an increment that leaves the value unchanged, as when recording a `Transfer`.
    package let amount: Int64

    package init(id: UInt64, amount: Int64) {
        self.id = id
        self.amount = amount
    }

    /// - Parameters:
    ///   - request: The request's idempotency key, qualified by its client.
    ///   - index: The position of the increment among the request's writes.
    package static func id(of request: [UInt8], at index: Int) -> UInt64 {
        var writer = WireWriter(reserving: request.count + 8)
        writer.u64(UInt64(index))
        writer.append(request)
        return Blake2b.hash(writer.bytes).array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}

/// One node's contribution to a replicated counter, whose value is the sum of all cells.
///
/// Each node writes only its own cell. A node starts a new *generation* whenever it may have lost
/// writes, and the cell has one `Entry` per generation. An entry also lists the IDs of recent
/// increments. If a client's retry makes two nodes apply an increment, readers count the ID once.
///
/// A generation *forks* if two copies of a machine write in it, as after a restore from a memory
/// snapshot. The article `CounterFormat` has the layout.
package struct CounterCell: Hashable, Sendable {
    /// Gives another node part of this node's *rights*, the amount that it may subtract.
    package struct Transfer: Hashable, Sendable {
        package static let bytesMax: Int = 16

        /// The receiving node's `shortID`.
        package let receiver: UInt64
        /// The total of all transfers to the receiver, which is positive.
        package var amount: Int64

        package init(to receiver: UInt64, amount: Int64) {
            self.receiver = receiver
            self.amount = amount
        }

        /// The first eight bytes of a node's ID, by which cells refer to it.
        package static func shortID(of node: NodeID) -> UInt64 {
            node.array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
        }
    }

    /// The contribution of one writer generation.
    package struct Entry: Hashable, Sendable {
        package let generation: WriterGeneration
        /// The number of increments that the generation has applied.
        package var count: UInt64
        /// The sum of those increments.
        package var total: Int64
        /// The latest increments, oldest first.
        package var recent: [Increment]
        /// Older increments, kept because another cell lists them too (`shared` in the format).
        package var pinned: [Increment]
        /// Sorted by receiver.
        package var transfers: [Transfer]

        package init(generation: WriterGeneration) {
            self.generation = generation
            (count, total, recent, pinned, transfers) = (0, 0, [], [], [])
        }
    }

    /// One entry per generation. The last belongs to the generation that wrote the cell.
    package var entries: [Entry]

    /// The duplicate increments that the node has undone, oldest first.
    package internal(set) var cancellations: [Cancellation] = []
    /// The rights that the node has taken over from absent servers.
    var claims: [RightsClaim] = []

    package init(_ entries: [Entry]) { self.entries = entries }

    package init?(_ record: Record) {
        guard let cell = try? CounterCell(decoding: record.body) else { return nil }
        self = cell
        cancellations = Cancellation.list(in: record.extensions)
        claims = RightsClaim.list(in: record.extensions)
    }

    /// Puts the entries in a record's body, and cancellations and claims in its extension fields.
    package func record(_ key: RecordKey, stamp: HybridTime, adding field: Extensions.Field? = nil)
        -> Record
    {
        let extensions: Extensions = RightsClaim.adding(
            claims, to: Cancellation.extensions(of: cancellations))
        return Record(
            kind: .put, stamp: stamp, key: key, context: .empty, contentType: "", body: encoded,
            extensions: field.map(extensions.setting) ?? extensions)
    }

    /// Whether peers accept the cell. An invalid cell would stop replication of the author's log.
    package var isValid: Bool { (try? CounterCell(decoding: encoded))?.entries == entries }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: entries.reduce(32) { $0 + 16 + $1.recent.count * 10 })
        writer.count(entries.count)
        for entry in entries {
            writer.u64(entry.generation.value)
            writer.varint(entry.count)
            writer.signed(entry.total)
            for list in [entry.recent, entry.pinned] {
                writer.count(list.count)
                for increment in list {
                    writer.u64(increment.id)
                    writer.signed(increment.amount)
                }
            }
            writer.count(entry.transfers.count)
            for transfer in entry.transfers {
                writer.u64(transfer.receiver)
                writer.varint(UInt64(transfer.amount))
            }
        }
        return writer.bytes
    }

    /// Decodes a record's body. In the errors, a "life" is a generation and "nothing" is zero.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        let count = try reader.count("lives", limit: CounterSpecification.generationsMax)
        var recentBudget = CounterSpecification.recentMax  // All entries share these limits.
        var pinnedBudget = CounterSpecification.pinnedMax
        var transfersBudget = CounterSpecification.transfersMax
        var generations: Set<WriterGeneration> = []
        entries = []
        for _ in 0..<count {
            var entry = Entry(generation: WriterGeneration(try reader.u64()))
            guard generations.insert(entry.generation).inserted else {
                throw .invalid("a life twice")
            }
            entry.count = try reader.varint()
            // Only the last entry may be empty. After a fork, a cell is copied to a new generation
            // that has no increments yet.
            let countMin: UInt64 = entries.count + 1 == count && count > 1 ? 0 : 1
            guard (countMin...Dot.sequenceMax).contains(entry.count) else {
                throw .invalid("increments")
            }
            entry.total = try Self.amount(&reader)
            entry.recent = try Self.increments(&reader, atMost: &recentBudget)
            entry.pinned = try Self.increments(&reader, atMost: &pinnedBudget)
            entry.transfers = try Self.transfers(&reader, atMost: &transfersBudget)
            guard entry.count > 0 || (entry.total == 0 && entry.transfers.isEmpty) else {
                throw .invalid("total of nothing")
            }
            guard UInt64(entry.recent.count + entry.pinned.count) <= entry.count else {
                throw .invalid("more increments named than there are")
            }
            entries.append(entry)
        }
        guard count > 0 else { throw .invalid("a cell of no life") }
        try reader.finish()
    }

    private static func amount(_ reader: inout WireReader) throws(WireError) -> Int64 {
        let value = try reader.signed()
        let limit = CounterSpecification.amountMax
        guard (-limit...limit).contains(value) else { throw .invalid("amount") }
        return value
    }

    private static func increments(
        _ reader: inout WireReader, atMost limit: inout Int
    ) throws(WireError) -> [Increment] {
        let count = try reader.count("increments", limit: limit)
        limit -= count
        var list: [Increment] = []
        if count > 0 { list.reserveCapacity(count) }
        for _ in 0..<count {
            list.append(Increment(id: try reader.u64(), amount: try amount(&reader)))
        }
        return list
    }

    private static func transfers(
        _ reader: inout WireReader, atMost limit: inout Int
    ) throws(WireError) -> [Transfer] {
        let count = try reader.count("transfers", limit: limit)
        limit -= count
        var list: [Transfer] = []
        for _ in 0..<count {
            let (receiver, amount) = (try reader.u64(), try reader.varint())
            guard list.last.map({ $0.receiver < receiver }) ?? true else {
                throw .unordered("transfers")
            }
            guard (1...UInt64(CounterSpecification.amountMax)).contains(amount) else {
                throw .invalid("a transfer of nothing")
            }
            list.append(Transfer(to: receiver, amount: Int64(amount)))
        }
        return list
    }

    /// Whether this cell includes every increment of another cell of the same node.
    package func includes(_ other: CounterCell) -> Bool {
        if entries.count == 1, other.entries.count == 1 {
            return entries[0].generation == other.entries[0].generation
                && entries[0].includes(other.entries[0])
        }
        if entries.starts(with: other.entries, by: { $0.generation == $1.generation }) {
            return zip(entries, other.entries).allSatisfy { $1.count == 0 || $0.includes($1) }
        }
        // A fast path: usually the other cell has only old generations that this one lacks.
        if let last = other.entries.last, last.count > 0,
            !entries.contains(where: { $0.generation == last.generation })
        {
            return false
        }
        let mine = Dictionary(
            entries.map { ($0.generation, $0) }, uniquingKeysWith: { first, _ in first })
        return other.entries.allSatisfy { entry in
            entry.count == 0 || (mine[entry.generation]?.includes(entry) ?? false)
        }
    }

    /// Whether every generation has the same number of increments in both cells.
    func hasSameCounts(as other: CounterCell) -> Bool {
        if let last = entries.last, let otherLast = other.entries.last,
            last.generation == otherLast.generation, last.count != otherLast.count
        {
            return false
        }
        return nonzeroCounts == other.nonzeroCounts
    }

    private var nonzeroCounts: [WriterGeneration: UInt64] {
        let counts: [(WriterGeneration, UInt64)] = entries.map { ($0.generation, $0.count) }
        return Dictionary(counts, uniquingKeysWith: { first, _ in first }).filter { $0.value > 0 }
    }

    /// Counts the increments added since the node's `earlier` cells whose IDs are no longer listed.
    package func unlistedCount(since earlier: [CounterCell]) -> Int {
        let earlierEntries = earlier.flatMap(\.entries)
        return entries.reduce(0) { sum, entry in
            let earlierCount =
                earlierEntries.filter { $0.generation == entry.generation }.map(\.count).max() ?? 0
            let unlisted = entry.count - min(entry.count, earlierCount + UInt64(entry.recent.count))
            return sum + Int(UInt32(clamping: unlisted))
        }
    }

    package func lists(_ increment: Increment) -> Bool {
        entries.contains { $0.recent.contains(increment) || $0.pinned.contains(increment) }
    }
}

extension CounterCell.Entry {
    /// Whether this entry includes every increment of another version of the same entry.
    func includes(_ other: Self) -> Bool { count >= other.count && other.subtracting(self) == nil }

    package var listed: [Increment] { recent + pinned }

    /// Returns the increments that `other`, a version of the same entry, lacks; nil if none.
    ///
    /// Increments are numbered from 1 to `count`, and normally one version is a prefix of the
    /// other. After a fork, one version may list [x, y] and the other [x, z]. Only the `recent`
    /// lists can reveal such a difference, so older increments are assumed to be equal.
    package func subtracting(_ other: Self) -> Self? {
        var difference = Self(generation: generation)
        let olderCount = count - UInt64(recent.count)
        if olderCount >= other.count {
            // The lists do not overlap, so assume that the other version is a prefix of this one.
            guard count > other.count else { return nil }
            difference.count = count - other.count
            (difference.total, difference.recent) = (total &- other.total, recent)
            return difference
        }
        let otherOlderCount = other.count - UInt64(other.recent.count)
        for (number, increment) in zip((olderCount + 1)..., recent) where number > otherOlderCount {
            // Bounded: `number` exceeds `otherOlderCount`, so the index is not negative.
            // Both versions have the same increment at that number, unless they have forked.
            if number <= other.count, other.recent[Int(number - otherOlderCount - 1)] == increment {
                continue
            }
            if other.recent.contains(increment) || other.pinned.contains(increment) { continue }
            difference.count += 1
            // Bounded: a cell lists at most 64 amounts, each below 2^53.
            difference.total += increment.amount
            difference.recent.append(increment)
        }
        return difference.count == 0 ? nil : difference
    }
}
