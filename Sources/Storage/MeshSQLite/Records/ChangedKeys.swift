// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules
internal import MeshSQL

/// Collects the keys that a transaction changes, to update `DeletedRanges`, the table that lets key
/// listings skip deleted keys. A scope without tombstones costs no SQL statement.
struct ChangedKeys {
    /// The last thing that happened to a key.
    enum Event { case valueAdded, tombstoneAdded, existingRowChanged }

    private var events: [Int64: [[UInt8]: Event]] = [:]
    /// By scope. It is kept between transactions.
    private var mayHaveRanges: [Int64: Bool] = [:]
    /// False for a database that is being rebuilt, which has no ranges yet.
    private let isEnabled: Bool

    init(isEnabled: Bool) { self.isEnabled = isEnabled }

    /// Call after a rollback.
    mutating func invalidate() { self = ChangedKeys(isEnabled: isEnabled) }

    mutating func track(_ event: Event, key: [UInt8], in scope: Int64, _ db: Database) throws {
        guard isEnabled else { return }
        if event == .tombstoneAdded {
            mayHaveRanges[scope] = true
        } else if mayHaveRanges[scope] == nil {
            mayHaveRanges[scope] = try !DeletedRanges(scope: scope, db: db).isEmpty
        }
        if mayHaveRanges[scope] == true { events[scope, default: [:]][key] = event }
    }

    /// Call once the records are written.
    mutating func updateDeletedRanges(_ snapshot: @autoclosure () -> SQLiteSnapshot) throws {
        if events.isEmpty { return }
        defer { events = [:] }
        let snapshot = snapshot()
        // In the order of the table, so that the same pages are written on every machine.
        for (scope, keys) in events.sorted(by: { $0.key < $1.key }) {
            let ranges = DeletedRanges(scope: scope, db: snapshot.db)
            for (key, event) in keys.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
                if event == .valueAdded, try ranges.range(containing: key) == nil { continue }
                try ranges.update(key, holding: Self.content(of: key, in: scope, snapshot))
            }
        }
    }

    /// A corrupt record counts as a value, so that lists still read and report it.
    private static func content(
        of key: [UInt8], in scope: Int64, _ snapshot: SQLiteSnapshot
    ) throws -> DeletedRanges.Content {
        var content = DeletedRanges.Content.nothing
        try snapshot.db.each(selectLive, list: [.int(scope), .text(key)]) { row in
            content =
                try snapshot.verifier.record(row)?.version.record.kind == .delete
                ? .tombstones : .value
            return content == .tombstones
        }
        return content
    }

    private static let selectLive = """
        SELECT \(RowVerifier.recordColumns) FROM record
        WHERE gone IS NULL AND scope = ? AND key = ?
        """
}

extension ChangedKeys.Event {
    /// The event for a new live record, by its encoding.
    init(adding record: [UInt8]) {
        self = record.first == Record.Kind.delete.rawValue ? .tombstoneAdded : .valueAdded
    }
}
