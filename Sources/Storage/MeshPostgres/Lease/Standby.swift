// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshStore
internal import MeshTrust

/// Waits to take over a PostgreSQL store: until the store exists, and its lease (the exclusive
/// right to write) is free or has expired. The column `beats` counts the lease's renewals.
package struct Standby: Sendable {
    package enum Obstacle: Equatable, Sendable {
        case leaseHeld
        case database(String)
        /// The data directory has used a store that the database lacks, or holds only in part.
        case storeMissing(String)
    }

    private static let interval = Duration.milliseconds(250)

    private let settings: PostgresSettings
    private let warn: @Sendable (String) -> Void

    /// - Parameter warn: Called with a problem that does not keep the store from opening.
    package init(_ settings: PostgresSettings, warn: @escaping @Sendable (String) -> Void) {
        (self.settings, self.warn) = (settings, warn)
    }

    /// Migrates the schema, waits, and returns a backend that is entitled to take the lease.
    ///
    /// If another process is faster, opening that backend throws `StoreError.leaseLost`.
    ///
    /// - Parameters:
    ///   - following: Reads the store while another process holds it. It may block three threads,
    ///     and is cancelled and awaited before this returns.
    ///   - waiting: Called whenever the obstacle changes.
    package func wait(
        in directory: DataDirectory,
        following: @escaping @Sendable (any StandbyStore) async -> Void,
        waiting: @escaping @Sendable (Obstacle) async -> Void
    ) async throws -> PostgresBackend {
        let identity: DataDirectory.Identity = try directory.identity()
        let locator = StoreLocator(
            directory: directory, node: identity.certificate.node,
            pool: ConnectionPool(settings, size: 1))
        let reader = StandbyReader(
            settings, identity: identity,
            cipher: LocalStateCipher(nodeKey: identity.nodeKey, warn: warn))
        let lock = try directory.lock()
        defer { withExtendedLifetime(lock) {} }
        // libpq blocks, so this needs threads outside the cooperative pool.
        let task = Task(executorPreference: ReaderPool(count: 4)) {
            try await withThrowingTaskGroup(of: Void.self, returning: ObservedLease.self) { tasks in
                defer { tasks.cancelAll() }
                return try await pollLease(locator, reader) { obstacle in
                    if obstacle == .leaseHeld, tasks.isEmpty {  // Start `following` only once.
                        tasks.addTask { await following(reader) }
                    }
                    await waiting(obstacle)
                }
            }
        }
        return PostgresBackend(settings, replacing: try await task.value, warn: warn)
    }

    private func pollLease(
        _ locator: StoreLocator, _ reader: StandbyReader, waiting: (Obstacle) async -> Void
    ) async throws -> ObservedLease {
        var (watch, heartbeat) = (LeaseWatch(), StandbyHeartbeat())
        var reported: Obstacle?
        var hasCheckedStats: Bool = false
        while true {
            var obstacle = Obstacle.leaseHeld
            do {
                // Migrate the schema and load any restored tables, at first and after each failure.
                if reported != .leaseHeld { try locator.prepare() }
                let observed: ObservedLease = try locator.readLease()
                // Keep samples of the stored data out of the query planner's statistics.
                if !hasCheckedStats, let problem = try PlannerStatistics.exclude(locator.pool) {
                    warn(problem)
                }
                hasCheckedStats = true
                if watch.mayTake(observed, at: .now) {
                    try evictHolder(of: observed, locator.pool)
                    return observed
                }
                try heartbeat.sendIfDue(
                    after: observed, erased: reader.confirmedErasures, on: locator.pool)
            } catch let failure as PostgresFailure {
                if failure.kind == .permanent { throw failure.storeError }
                watch.reset()
                obstacle = .database(failure.message)
                if failure.kind == .missing {
                    (obstacle, hasCheckedStats) = (.storeMissing(failure.message), false)
                    // A backup may replace the store, so distrust it until a peer has confirmed it.
                    try locator.expectRestore()
                }
            }
            if obstacle != reported { await waiting(obstacle) }
            reported = obstacle
            try await Task.sleep(for: obstacle == .leaseHeld ? Self.interval : .seconds(1))
        }
    }

    /// Reads the lease row; nil if there is none. Throws if the store belongs to another node.
    static func readLease(
        in transaction: Transaction, of node: NodeID, store: Int, isLocking: Bool = false
    ) throws -> ObservedLease? {
        let lock: SQL = isLocking ? "FOR UPDATE" : ""
        let rows = try transaction.rows(
            """
            SELECT \(ObservedLease.columns), node FROM holdfast.store
            WHERE store = \(store) \(lock)
            """)
        guard let row = rows.first else { return nil }
        guard row["node"].bytes == node.array else {
            throw StoreError.unusable(
                "store \(store) of this database belongs to another server; set store.number to an unused number"
            )
        }
        return ObservedLease(row)
    }

    /// Ends the session of an expired holder that still locks the lease row.
    ///
    /// PostgreSQL's idle timeout does not cover a client that froze in the middle of a pipeline.
    private func evictHolder(of observed: ObservedLease, _ pool: ConnectionPool) throws {
        try Transaction.run(.upkeep, on: pool) { transaction in
            // Fails on a read-only database, which is then reported as the obstacle.
            transaction.queue("UPDATE holdfast.store SET beats = beats WHERE false")
            transaction.queue(
                """
                SELECT pg_terminate_backend(a.pid) FROM holdfast.store s, pg_stat_activity a
                WHERE s.store = \(settings.store) AND s.beats = \(observed.renewals)
                AND a.backend_xid = s.xmax AND a.wait_event_type = 'Client'
                AND a.usename = current_user
                """)
            try transaction.commit()
        }
    }
}
