// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// A report to the operator that the writes of one server have suffered one kind of damage.
///
/// Servers detect incidents independently and merge them. See the article `RecordFormat`.
package struct Incident: Hashable, Sendable {
    /// Raw values are part of the API and of the record.
    package enum Kind: String, CaseIterable, Sendable {
        /// `rollback`: the server's database went back in time, and lost writes.
        /// `fork`: the server signed two different commits with the same sequence numbers.
        /// `clone`: a second process is running with the server's key.
        /// `discarded`: some of the server's records were removed, for example by a revocation.
        case rollback, fork, clone, discarded
        /// A bounded counter fell below zero.
        case floorBreached = "floor_breached"
        /// A serial number, such as the number on a till receipt, was issued twice.
        case numberRepeated = "number_repeated"
    }

    /// An affected record. Only a hash of its key is stored, because a key can be personal data,
    /// and erasures do not reach the system scope that holds incidents.
    package struct Example: Hashable, Sendable {
        package let scope: Scope
        package let dot: Dot
        /// This is zero if the key was not known.
        package var keyHash: UInt64 = 0
        /// The repeated serial number, for `numberRepeated`.
        package var number: SerialNumber?

        /// A 64-bit hash that is equal on all servers. It is unrelated to serial numbers.
        package static func hash(of key: RecordKey, in scope: Scope) -> UInt64 {
            SeriesAllocator.hash("\(scope) \(key)")
        }
    }

    package static let keyPrefix: String = "incident/"
    package static let retentionMilliseconds: UInt64 = 30 * 86_400_000
    private static let examplesMax: Int = 50
    private static let reportersMax: Int = 16
    private static let rangesMax: Int = 1024

    package let kind: Kind
    package let server: NodeID
    /// When damage was last found, in milliseconds since 1970.
    package var detectedAt: UInt64 = 0
    package var acknowledgedAt: UInt64?
    package var reporters: Set<NodeID> = []
    package private(set) var examples: [Example] = []
    /// Identifies each unit of damage, so that it counts once even if several servers report it. A
    /// record's ID is a hash of its log plus its sequence number, so consecutive records form one
    /// range. A clone incident has no records, and uses the minutes since 1970 as IDs.
    private var damageIDs: RangeSet<UInt64> = RangeSet()

    package init(_ kind: Kind, of server: NodeID) {
        self.kind = kind
        self.server = server
    }

    /// Each minute in which a clone runs counts as new damage.
    package init(cloneOf server: NodeID, at milliseconds: UInt64) {
        self.init(.clone, of: server)
        let minute: UInt64 = milliseconds / 60_000
        detectedAt = milliseconds
        damageIDs = RangeSet(minute..<minute + 1)
    }

    /// Every server derives the same ID for the same damage.
    package var id: String { "\(kind.rawValue)-\(server.description.prefix(8))" }
    package var key: String { "\(Self.keyPrefix)\(kind.rawValue)/\(server)" }
    package var count: UInt64 {
        damageIDs.ranges.reduce(0) { $0 + ($1.upperBound - $1.lowerBound) }
    }
    package var isCountComplete: Bool { damageIDs.ranges.count < Self.rangesMax }

    package func hasExpired(at milliseconds: UInt64) -> Bool {
        acknowledgedAt.map { milliseconds - min($0, milliseconds) > Self.retentionMilliseconds }
            ?? false
    }

    package mutating func add(
        _ key: RecordKey, in scope: Scope, at dot: Dot, number: SerialNumber? = nil
    ) {
        addDamageIDs(dot.sequence...dot.sequence, of: dot.author, in: scope)
        addExample(
            Example(
                scope: scope, dot: dot, keyHash: Example.hash(of: key, in: scope), number: number))
    }

    /// Adds records whose keys are not at hand.
    mutating func add(_ sequences: ClosedRange<UInt64>, of log: LogName) {
        addDamageIDs(sequences, of: log.author, in: log.scope)
        for sequence in sequences.prefix(Self.examplesMax) {
            addExample(Example(scope: log.scope, dot: Dot(author: log.author, sequence: sequence)))
        }
    }

    private mutating func addDamageIDs(
        _ sequences: ClosedRange<UInt64>, of author: Author, in scope: Scope
    ) {
        // Bounded: the base is below 2^62, and a sequence number below 2^63.
        let base: UInt64 = SeriesAllocator.hash("\(scope) \(author.generation.value)") >> 2
        if isCountComplete {
            damageIDs.insert(
                contentsOf: base + sequences.lowerBound..<base + sequences.upperBound + 1)
        }
    }

    /// Adds an example, or fills in the key hash of an existing example. If the list is full and
    /// the example's scope is not represented, a scope with several examples gives up its last.
    private mutating func addExample(_ example: Example) {
        let existingIndex: Int? = examples.firstIndex {
            $0.dot == example.dot && $0.scope == example.scope
                && ($0.keyHash == example.keyHash || min($0.keyHash, example.keyHash) == 0)
        }
        if let existingIndex, example.keyHash != 0 { examples[existingIndex] = example }
        if examples.count == Self.examplesMax,
            !examples.contains(where: { $0.scope == example.scope }),
            let evictedIndex = examples.lastIndex(where: { candidate in
                examples.count { $0.scope == candidate.scope } > 1
            })
        {
            examples.remove(at: evictedIndex)
        }
        if existingIndex == nil, examples.count < Self.examplesMax { examples.append(example) }
    }

    /// Merges reports of one incident. The result is acknowledged only if all the damage is.
    package static func merged(_ versions: [Incident]) -> Incident? {
        guard let first = versions.first else { return nil }
        var union = Incident(first.kind, of: first.server)
        var acknowledgedIDs: RangeSet<UInt64> = RangeSet()
        for version in versions.sorted(by: { $0.detectedAt > $1.detectedAt }) {
            union.detectedAt = max(union.detectedAt, version.detectedAt)
            for range in version.damageIDs.ranges where union.isCountComplete {
                union.damageIDs.insert(contentsOf: range)
            }
            union.reporters = Set(
                union.reporters.union(version.reporters).sorted().prefix(reportersMax))
            for example in version.examples { union.addExample(example) }
            if version.acknowledgedAt != nil { acknowledgedIDs.formUnion(version.damageIDs) }
        }
        if versions.allSatisfy({ $0.damageIDs.subtracting(acknowledgedIDs).isEmpty }) {
            union.acknowledgedAt = versions.compactMap(\.acknowledgedAt).max()
        }
        return union
    }

    /// Returns the replacement for the stored incident; nil if this one adds nothing to it.
    package func updating(_ stored: Incident?) -> Incident? {
        guard let stored else { return self }
        let union: Incident? = Self.merged([self, stored])
        if damageIDs.subtracting(stored.damageIDs).isEmpty {
            return stored.acknowledgedAt == nil && union?.reporters != stored.reporters
                ? union : nil
        }
        return stored.hasExpired(at: detectedAt) ? self : union
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.short(kind.rawValue.utf8)
        writer.append(server)
        writer.u64(detectedAt)
        writer.u64(acknowledgedAt ?? 0)
        writer.count(reporters.count)
        for reporter in reporters.sorted() { writer.append(reporter) }
        writer.count(damageIDs.ranges.count)
        for range in damageIDs.ranges {
            writer.u64(range.lowerBound)
            writer.u64(range.upperBound)
        }
        writer.count(examples.count)
        for example in examples {
            writer.scope(example.scope)
            writer.u64(example.dot.author.generation.value)
            writer.u64(example.dot.sequence)
            writer.u64(example.keyHash)
            writer.u8(example.number == nil ? 0 : 1)
            example.number?.encode(to: &writer)
        }
        return writer.bytes
    }

    package init(from reader: inout WireReader) throws(WireError) {
        guard let kind = Kind(rawValue: try reader.name("kind")) else { throw .invalid("kind") }
        self.init(kind, of: try reader.bytes32())
        detectedAt = try reader.u64()
        let time: UInt64 = try reader.u64()
        acknowledgedAt = time == 0 ? nil : time
        for _ in 0..<(try reader.count("reporters", limit: Self.reportersMax)) {
            reporters.insert(try reader.bytes32())
        }
        for _ in 0..<(try reader.count("ranges", limit: Self.rangesMax)) {
            let start: UInt64 = try reader.u64()
            let end: UInt64 = try reader.u64()
            guard start < end else { throw .invalid("range") }
            damageIDs.insert(contentsOf: start..<end)
        }
        for _ in 0..<(try reader.count("items", limit: Self.examplesMax)) {
            let scope: Scope = try reader.scope()
            let author = Author(node: server, generation: WriterGeneration(try reader.u64()))
            let dot = Dot(author: author, sequence: try reader.u64())
            guard (1...Dot.sequenceMax).contains(dot.sequence) else { throw .invalid("sequence") }
            var example = Example(scope: scope, dot: dot, keyHash: try reader.u64())
            if try reader.u8() != 0 { example.number = try SerialNumber(from: &reader) }
            examples.append(example)
        }
    }
}
