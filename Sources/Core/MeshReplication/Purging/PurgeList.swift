// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Lists, by sequence number, the expired or obsolete records that every server must remove.
///
/// Central servers write the lists as records of the built-in namespace `_ended`, and concurrent
/// versions merge by union. To keep each record small, a scope has many lists, under the keys
/// `NAMESPACE/NODE/BUCKET/PART`. A node has one log per writer generation. `BUCKET` is that
/// generation modulo 16, and `PART` is `(sequence - 1) / sequencesPerList`. The article `Purging`
/// has the format.
package struct PurgeList: Hashable, Sendable {
    package static let namespace = "_ended"
    package static let contentType = "application/vnd.mesh.purge-list"
    package static let sequencesPerList: UInt64 = 16_384
    private static let generationBuckets: UInt64 = 16
    /// The `PART` of `futureDatedKey`. Its extra segment makes release 0.2.0 ignore these lists.
    private static let futureDatedPart: String = "0/misdated"

    /// The listed sequence numbers of one node, by writer generation.
    package private(set) var logs: [WriterGeneration: SequenceSet] = [:]
    /// How many records had been written to the scope, as far as the list's author knew. A server
    /// with a lower count may still lack the versions that replace the listed records.
    package var writtenCount: UInt64 = 0

    package init() {}

    package static func scope(for scope: Scope) -> Scope {
        Scope(namespace: namespace, audience: scope.audience)
    }

    package static func prefix(for scope: Scope) -> [UInt8] { Array("\(scope.namespace)/".utf8) }

    /// The key of the only list that can contain a sequence number of a log.
    package static func key(of log: LogName, containing sequence: UInt64) -> RecordKey {
        key(of: log, part: String((sequence - 1) / sequencesPerList))
    }

    /// The key of an extra list, which purges nothing. An operator's `Erasure` selects records by
    /// timestamp. If a record expired while its timestamp was still in the future, an erasure would
    /// miss the copies of that record in backups. The extra list names the last such record of
    /// `log`, and an erasure also covers `log` up to that record.
    package static func futureDatedKey(of log: LogName) -> RecordKey {
        key(of: log, part: futureDatedPart)
    }

    package static func isFutureDated(_ key: RecordKey) -> Bool {
        key.description.hasSuffix(futureDatedPart)
    }

    private static func key(of log: LogName, part: String) -> RecordKey {
        let node = Hex.encode(log.author.node.array)
        let bucket = log.author.generation.value % generationBuckets
        let text = "\(log.scope.namespace)/\(node)/\(bucket)/\(part)"
        guard let key = try? RecordKey(text) else {
            preconditionFailure("'\(text)' is a valid key")
        }
        return key
    }

    package static func node(of key: RecordKey) -> NodeID? {
        let parts = key.description.split(separator: "/")
        return parts.count == (isFutureDated(key) ? 5 : 4)
            ? Hex.decode(parts[1]).flatMap { NodeID($0) } : nil
    }

    /// The union of the versions of a list. All decode, as malformed ones are refused on arrival.
    package init(merging versions: some Sequence<Record>) {
        for list in versions.compactMap({ try? PurgeList(decoding: $0.body) }) {
            logs = logs.isEmpty ? list.logs : logs.merging(list.logs) { $0.union($1) }
            writtenCount = max(writtenCount, list.writtenCount)
        }
    }

    package mutating func add(_ set: SequenceSet, of generation: WriterGeneration) {
        if !set.ranges.isEmpty { logs[generation] = logs[generation]?.union(set) ?? set }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.varint(writtenCount)
        writer.count(logs.count)
        for (generation, set) in logs.sorted(by: { $0.key.value < $1.key.value }) {
            writer.u64(generation.value)
            set.encode(to: &writer)
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("purge list version") }
        writtenCount = try reader.varint()
        var previous: UInt64?
        for _ in 0..<(try reader.count("logs", limit: Record.bodyBytesMax)) {
            let generation = try reader.u64()
            if let previous, previous >= generation { throw .unordered("logs") }
            logs[WriterGeneration(generation)] = try SequenceSet(from: &reader)
            previous = generation
        }
        try reader.finish()
    }
}
