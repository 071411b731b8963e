// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Stores responses by idempotency key (the column `name`), with an index in memory.
///
/// Keys are random, so an index on disk would cost a page write for each. Requests that this server
/// applied are numbered up from 1. Those that other servers of its site (neighbours) applied are
/// numbered down from -1, so that neither kind evicts the other.
///
/// The index learns of a row when its transaction has committed. It may also list rows that are
/// gone, because every lookup compares the key in the row.
final class IdempotencyTable {
    private static let limit: Int64 = Int64(StoreLimits.idempotencyKeys)

    private var index: RowNumberIndex?
    /// The last row number of each kind. `last` includes the open transaction.
    private var lastCommitted: (neighbours: Int64, own: Int64) = (0, 0)
    private var last: (neighbours: Int64, own: Int64) = (0, 0)
    /// The rows of the open transaction, each with the committed row that it replaces. Storing a
    /// key again changes only `number`, because the index still lists the committed row.
    private var pending: [String: (number: Int64, replaced: Int64?)] = [:]

    func load(_ db: Database) throws {
        if index != nil { return }
        var built = RowNumberIndex(count: try db.integer("SELECT count(*) FROM idempotency"))
        var lastStored: (neighbours: Int64, own: Int64) = (0, 0)
        try db.each("SELECT number, name FROM idempotency") { row in
            let number: Int64 = row["number"].int
            built.insert(
                number, for: RowNumberIndex.hash(row["name"].buffer), exists: { _ in true })
            lastStored = (min(lastStored.neighbours, number), max(lastStored.own, number))
            return true
        }
        (index, lastCommitted, last) = (built, lastStored, lastStored)
    }

    /// Calls `ifUnreadable` and returns nil if the entry cannot be decoded.
    func entry(forKey key: String, _ db: Database, ifUnreadable: () -> Void = {}) throws
        -> IdempotencyEntry?
    {
        guard let row = try find(key, db) else { return nil }
        if row.entry == nil { ifUnreadable() }
        return row.entry
    }

    /// The oldest of this server's entries; nil until one has been evicted.
    func oldestOwnEntry(_ db: Database) throws -> IdempotencyEntry? {
        try load(db)
        guard last.own > Self.limit else { return nil }
        return try db.first(
            "SELECT request, receipt FROM idempotency WHERE number > 0 ORDER BY number LIMIT 1"
        ) { Self.entry(in: $0) }.flatMap(\.self)
    }

    /// Stores an entry as the newest of its kind, replacing any with the same key.
    func store(_ entry: IdempotencyEntry, forKey key: String, _ db: Database) throws {
        let old: Int64? = try find(key, db)?.number
        if let old { try db.run("DELETE FROM idempotency WHERE number = ?", .int(old)) }
        let isOwn: Bool = !key.utf8.starts(with: IdempotencyEntry.neighbourPrefix.utf8)
        if isOwn { last.own &+= 1 } else { last.neighbours &-= 1 }
        let number: Int64 = isOwn ? last.own : last.neighbours
        try db.run(
            "INSERT OR REPLACE INTO idempotency VALUES(?, ?, ?, ?)", .int(number), .text(key),
            .fixed(entry.requestHash),
            .bytes(StoredReceipts.encode(entry.receipts, attempts: entry.attempts)))
        pending[key, default: (number, old)].number = number
    }

    /// Deletes the entries beyond the limit. Call this before the transaction commits.
    func trim(_ db: Database) throws {
        let sql: String = "DELETE FROM idempotency WHERE number BETWEEN ? AND ?"
        if last.own > max(lastCommitted.own, Self.limit) {
            try db.run(sql, .int(1), .int(last.own - Self.limit))
        }
        if last.neighbours < min(lastCommitted.neighbours, -Self.limit) {
            try db.run(sql, .int(last.neighbours + Self.limit), .int(-1))
        }
    }

    func didCommit() {
        if pending.isEmpty { return }
        let trimmed = (neighbours: last.neighbours &+ Self.limit, own: last.own &- Self.limit)
        for (key, row) in pending {
            index?.insert(
                row.number, for: RowNumberIndex.hash(key), replacing: row.replaced,
                exists: { $0 < 0 ? ($0 < trimmed.neighbours) : ($0 > trimmed.own) })
        }
        lastCommitted = last
        pending.removeAll(keepingCapacity: pending.capacity <= 1024)
    }

    func didRollBack() { (last, pending) = (lastCommitted, [:]) }

    private func find(_ key: String, _ db: Database) throws
        -> (number: Int64, entry: IdempotencyEntry?)?
    {
        try load(db)
        var numbers: [Int64] = index?.candidates(for: RowNumberIndex.hash(key)) ?? []
        if let row = pending[key] { numbers = [row.number] }
        // Try the newest row first: rebuilding a corrupt database can bring back a replaced one.
        if numbers.count > 1 { numbers.sort { $0.magnitude > $1.magnitude } }
        for number in numbers {
            let found: IdempotencyEntry?? = try db.first(
                "SELECT request, receipt FROM idempotency WHERE number = ? AND name = ?",
                .int(number), .text(key)
            ) { row -> IdempotencyEntry? in Self.entry(in: row) }
            if let found { return (number, found) }
        }
        return nil
    }

    private static func entry(in row: SQLRow) -> IdempotencyEntry? {
        guard let request: Digest = row["request"].fixed(),
            let stored = try? StoredReceipts.decode(row["receipt"].bytes)
        else { return nil }
        return IdempotencyEntry(
            requestHash: request, receipts: stored.receipts, attempts: stored.attempts)
    }
}
