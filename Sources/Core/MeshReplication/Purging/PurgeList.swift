// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Lists, by sequence number, the expired or obsolete records that every server must remove.
///
/// Central servers write the lists of a scope as records of the built-in namespace `_ended`.
/// Concurrent versions merge by union. The article `Purging` has the format.
package struct PurgeList: Hashable, Sendable {
    package static let namespace = "_ended"
    package static let contentType = "application/vnd.mesh.purge-list"
    /// How many consecutive sequence numbers of a log one list covers.
    package static let span: UInt64 = 16_384
    private static let buckets: UInt64 = 16
    /// The key suffix for `misdatedKey`. Its extra segment hides these lists from release 0.2.0.
    private static let misdatedPart: String = "0/misdated"

    /// The listed sequence numbers of one node, by writer generation.
    package private(set) var logs: [WriterGeneration: SequenceSet] = [:]
    /// How many records of the scope the list's author knew. A server that knows fewer may still
    /// lack the newer versions that have replaced the listed records.
    package var knownCount: UInt64 = 0

    package init() {}

    /// Where the lists of a scope are stored.
    package static func scope(for scope: Scope) -> Scope {
        Scope(namespace: namespace, audience: scope.audience)
    }

    /// What the keys of a scope's lists start with.
    package static func prefix(for scope: Scope) -> [UInt8] { Array("\(scope.namespace)/".utf8) }

    /// The key of the only list that can contain a sequence number of a log.
    package static func key(of log: LogName, holding sequence: UInt64) -> RecordKey {
        key(of: log, part: String((sequence - 1) / span))
    }

    /// The key of an extra list, which purges nothing. It names a log's last expired entry with a
    /// future timestamp, because an erasure that selects records by time would miss such entries.
    package static func misdatedKey(of log: LogName) -> RecordKey {
        key(of: log, part: misdatedPart)
    }

    package static func isMisdated(_ key: RecordKey) -> Bool {
        key.description.hasSuffix(misdatedPart)
    }

    private static func key(of log: LogName, part: String) -> RecordKey {
        let (node, bucket) = (
            Hex.encode(log.author.node.array), log.author.generation.value % buckets
        )
        let text = "\(log.scope.namespace)/\(node)/\(bucket)/\(part)"
        guard let key = try? RecordKey(text) else {
            preconditionFailure("'\(text)' is a valid key")
        }
        return key
    }

    /// The node that a list's key names.
    package static func node(of key: RecordKey) -> NodeID? {
        let parts = key.description.split(separator: "/")
        return parts.count == (isMisdated(key) ? 5 : 4)
            ? Hex.decode(parts[1]).flatMap { NodeID($0) } : nil
    }

    /// The union of the versions of a list. Admission has refused malformed ones.
    package init(merging versions: some Sequence<Record>) {
        for list in versions.compactMap({ try? PurgeList(decoding: $0.body) }) {
            logs = logs.isEmpty ? list.logs : logs.merging(list.logs) { $0.union($1) }
            knownCount = max(knownCount, list.knownCount)
        }
    }

    package mutating func add(_ set: SequenceSet, of generation: WriterGeneration) {
        if !set.ranges.isEmpty { logs[generation] = logs[generation]?.union(set) ?? set }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.varint(knownCount)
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
        knownCount = try reader.varint()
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
