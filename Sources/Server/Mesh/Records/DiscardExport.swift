// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Renders discarded records as lines for `meshctl import`. Records are discarded when their author
/// is revoked, or when its log has forked (two commits claim the same sequence number).
struct DiscardExport: Sendable {
    private let store: StoreReader
    /// The keys that are not rendered yet, in descending order.
    private var keys: [(key: KeyName, value: [RecordVersion])]
    private var buffer: [UInt8] = []

    init(_ incident: String, namespace: String, from store: StoreReader) throws {
        self.store = store
        let records: [DiscardedRecord] = try DiscardedRecords(store).all(in: namespace).filter {
            Incident(.discarded, of: $0.version.dot.author.node).id == incident
        }
        keys = Dictionary(grouping: records) {
            KeyName(scope: $0.scope, key: $0.version.record.key)
        }
        .mapValues { $0.map(\.version) }
        .sorted { ($0.key.scope, $0.key.key) > ($1.key.scope, $1.key.key) }
        let overflow: UInt64 = try DiscardedRecords(store).pageTable().overflowCount
        if overflow > 0 {
            try warn(
                "the server's archive was full, so it did not keep \(overflow) records of this or other incidents"
            )
        } else if keys.isEmpty {
            throw MeshError(
                .notFound,
                "that server keeps no records of \(incident) in \(namespace): it has discarded none, or they have expired or were erased"
            )
        }
    }

    /// Returns the next 16 KiB of NDJSON, which suits a slow link. It is empty at the end.
    mutating func nextChunk() throws -> [UInt8] {
        let limit: Int = 16 << 10
        while buffer.count < limit, let (name, versions) = keys.popLast() {
            try render(name, versions)
        }
        defer { buffer = Array(buffer.dropFirst(limit)) }
        return Array(buffer.prefix(limit))
    }

    /// Appends the lines for one key. An import replaces the whole value, so discarded fields are
    /// merged with the live fields that they do not overwrite.
    private mutating func render(_ name: KeyName, _ versions: [RecordVersion]) throws {
        var seen: Set<Record> = []
        let lost: [RecordVersion] = versions.filter {
            seen.insert($0.record).inserted
                && store.purging.erasures[name.scope]?.covers($0.record, at: $0.dot) != true
        }
        if lost.isEmpty { return }
        let live: [RecordVersion] = try store.read { try $0.versions(of: name) }.map(\.version)
            .filter { version in
                version.merge == .counter
                    || (version.merge == .fields
                        && !lost.contains {
                            $0.record.part == version.record.part
                                || ($0.record.part.isEmpty
                                    && $0.record.stamp > version.record.stamp)
                        })
            }
        if lost.allSatisfy({ $0.merge == .counter }) {
            // Report only the lost amount, because importing a total would undo later increments.
            let amount: Int64 = Self.sum(lost + live) - Self.sum(live)
            return try warn("\(name.scope) \(name.key): increment by \(amount) to restore it")
        }
        let state = KeyState(name.key, positioned: (lost + live).map { ($0, .beginning) })
        if state.listed.isEmpty { try warn("\(name.scope) \(name.key): a deletion was discarded") }
        for version in state.listed {
            guard version.record.contentType != FileHead.contentType else {
                try warn("\(name.scope) \(name.key): the content of a discarded file is not kept")
                continue
            }
            let record = MeshRecord(version, of: state, in: name.scope, epoch: [])
            var view = RecordView(record)
            view.cursor = nil
            buffer += try MeshJSON.encode(view) + [10]
        }
    }

    private static func sum(_ cells: [RecordVersion]) -> Int64 {
        CounterSum(
            cells.compactMap { version in version.cell.map { (version.dot.author.node, $0) } }
        ).value
    }

    private mutating func warn(_ text: String) throws {
        buffer += try MeshJSON.encode(["warning": text]) + [10]
    }
}
