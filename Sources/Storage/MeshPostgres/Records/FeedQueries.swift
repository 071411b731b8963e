// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Reads the change feed. The feed merges two tables by the position in the column `arrival`:
/// `record` supplies current records, and `notice` supplies keys whose records were removed.
///
/// `record` also keeps overwritten records, which `share IS NULL` filters out. An overwrite uses up
/// a feed position too, which is stored in the column `gone` of the overwritten record.
struct FeedQueries {
    let session: Session

    /// - Parameter condition: selects entries by `arrival`.
    func page(where condition: SQL, limit: Int) throws -> [(key: KeyName, entry: FeedEntry)] {
        let records = RecordQueries(session: session)
        let pageRange: SQL = "\(condition) ORDER BY arrival LIMIT \(limit)"
        let live: SQL = "store = \(session.store) AND share IS NULL AND \(pageRange)"
        // `octet_length` reads the size of a long value without fetching it.
        let lastThatFits: SQL = """
            SELECT max(arrival) FROM (
                SELECT arrival, sum(size) OVER (ORDER BY arrival) - size AS earlier FROM (
                    SELECT arrival, octet_length(bytes) AS size FROM holdfast.record WHERE \(live)
                ) sizes
            ) totals WHERE earlier < \(StoreLimits.pageBytes)
            """
        let recordQuery = records.matching("arrival <= (\(lastThatFits)) AND \(live)")
        let removals = try session.rows(
            """
            SELECT scope, key, arrival AS position FROM holdfast.notice
            WHERE store = \(session.store) AND \(pageRange)
            """)
        let rows = try recordQuery.get()
        var entries: [(key: KeyName, entry: FeedEntry)] = try rows.compactMap(records.verify).map {
            (
                KeyName(scope: $0.log.scope, key: $0.version.record.key),
                .added($0.log.scope, $0.version, at: $0.position)
            )
        }
        for row in removals {
            guard let scope = Scope(row["scope"].text),
                let key = try? RecordKey(validating: row["key"].bytes)
            else { continue }
            let name = KeyName(scope: scope, key: key)
            entries.append(
                (name, .removed(name, at: FeedPosition(column: row["position"].unsigned))))
        }
        let byteCount: Int = rows.reduce(0) { $0 + $1["bytes"].bytes.count }
        let isFull: Bool = rows.count == limit || byteCount >= StoreLimits.pageBytes
        // If either query hit its limit, end the page at its last row, so that no entry is skipped.
        let end = min(
            isFull ? rows.last?["position"].unsigned ?? 0 : .max,
            removals.count == limit ? removals.last?["position"].unsigned ?? 0 : .max)
        entries.removeAll { $0.entry.position.column > end }
        return Array(entries.sorted { $0.entry.position < $1.entry.position }.prefix(limit))
    }

    private func removalRows(of scope: Scope?, through position: FeedPosition) -> SQL {
        let all: SQL =
            "holdfast.notice WHERE store = \(session.store) AND arrival <= \(position.column)"
        guard let scope else { return all }
        return "\(all) AND scope = \(scope)"
    }

    func lastRemovals(of scope: Scope?, through position: FeedPosition, limit: Int) throws
        -> [Scope: FeedPosition]
    {
        let rows = try session.rows(
            """
            SELECT scope, max(arrival) AS position FROM (SELECT scope, arrival
            FROM \(removalRows(of: scope, through: position)) ORDER BY arrival LIMIT \(limit)) n
            GROUP BY scope
            """)
        return rows.reduce(into: [:]) { found, row in
            if let scope = Scope(row["scope"].text) { found[scope] = row["position"].position }
        }
    }

    func deleteRemovals(of scope: Scope?, through position: FeedPosition) {
        session.queue("DELETE FROM \(removalRows(of: scope, through: position))")
    }

    /// Ends the current epoch at `feedEnd`. The most recent epochs are kept, so that their cursors
    /// can resume. `term` orders those that have the same `start`. It counts up to 0, because
    /// 0.4.0 stores the lease's number there, and the epoch of its takeover must sort last.
    func beginEpoch(_ name: [UInt8], at feedEnd: FeedPosition) {
        let store: SQL = session.store
        session.queue(
            """
            UPDATE holdfast.epoch SET term = term - 1 - (
                SELECT max(term) FROM holdfast.epoch WHERE store = \(store)) WHERE store = \(store)
            """)
        session.queue(
            """
            INSERT INTO holdfast.epoch VALUES(\(store), \(name), \(feedEnd.column), 0)
            ON CONFLICT DO NOTHING
            """)
        session.queue(
            """
            DELETE FROM holdfast.epoch WHERE store = \(store) AND term <= (
                SELECT term FROM holdfast.epoch WHERE store = \(store)
                ORDER BY term DESC LIMIT 1 OFFSET \(StoreLimits.epochs))
            """)
    }

    /// Returns whether a consumer may continue reading from `position`.
    ///
    /// An *epoch* ends when the server restarts or its clock steps back. `position` must not lie
    /// past the end of `epoch`, and must match either a stored row or the boundary of an epoch.
    func canResume(at position: FeedPosition, of epoch: [UInt8]) throws -> Bool {
        let (store, number): (SQL, UInt64) = (session.store, position.column)
        let epochQuery = session.queue(
            "SELECT name, start FROM holdfast.epoch WHERE store = \(store) ORDER BY start, term")
        let counter: Deferred<CommitCounter> = session.transaction.commitCounter()
        let isStored: Bool = try session.rows(
            """
            SELECT EXISTS (SELECT FROM holdfast.record WHERE store = \(store) AND arrival = \(number))
            OR EXISTS (SELECT FROM holdfast.record WHERE store = \(store) AND gone = \(number))
            OR EXISTS (SELECT FROM holdfast.notice WHERE store = \(store) AND arrival = \(number))
            """)[0].only.bool
        let epochs = try epochQuery.get()
        guard let index = epochs.firstIndex(where: { $0["name"].bytes == epoch }) else {
            return false
        }
        let end: UInt64 =
            try epochs.dropFirst(index + 1).first?["start"].unsigned ?? counter.get().feedEnd
        let boundaries = [0, end] + epochs.map { $0["start"].unsigned }
        return number <= end && (isStored || boundaries.contains(number))
    }
}
