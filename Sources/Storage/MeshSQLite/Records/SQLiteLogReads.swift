// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Reads of single logs, whose cost does not depend on how many logs a scope has.
extension SQLiteSnapshot {
    func head(of log: LogName) throws -> LogHead {
        guard let key = try caches.key(db, log), let row = try logRow(key, log) else {
            return .none
        }
        return LogHead(
            frontier: row.frontier, id: row.head, inherits: [],
            shown: LogHead.Shown(try evidence(of: log).map(\.header), in: mesh),
            firstHole: try firstHole(key))
    }

    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(held: HeldVersion, position: FeedPosition)] {
        guard let key = try caches.key(db, log) else { return [] }
        return try records(
            """
            INDEXED BY record_dot WHERE scope = ? AND author = ? AND sequence > ? AND gone IS NULL
            ORDER BY sequence LIMIT ?
            """, .int(key.scope), .int(key.author), .sequence(sequence), .int(Int64(limit))
        ).filter { $0.log == log && $0.held.dot.sequence > sequence }
            .map { ($0.held, FeedPosition(column: $0.arrival)) }
    }

    func mark(_ name: String) throws -> [UInt8]? { try Meta.get(db, "mark/" + name) }

    func lastNotice(through position: FeedPosition, limit: Int) throws -> FeedPosition? {
        try db.first(
            """
            SELECT max(arrival) FROM
            (SELECT arrival FROM notice WHERE arrival <= ? ORDER BY arrival LIMIT ?)
            """, .sequence(position.column), .int(Int64(limit))
        ) { $0.isNull(0) ? nil : FeedPosition(column: $0.sequence(0)) }.flatMap(\.self)
    }

    func sealedLogs(in scope: Scope) throws -> [Author: UInt64] {
        guard let id = try caches.scopeID(db, scope) else { return [:] }
        if let known = sealedEnds[id] { return known }
        let ends = try SQLiteLogs.seals(in: id, db).flatMap(\.inheritedEnds)
        let sealed = Dictionary(ends.map { ($0.author, $0.sequence) }, uniquingKeysWith: max)
        sealedEnds = [id: sealed]
        return sealed
    }
}
