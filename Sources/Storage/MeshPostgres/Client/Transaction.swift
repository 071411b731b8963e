// SPDX-License-Identifier: Apache-2.0

/// A result that is fetched when it is first needed.
struct Deferred<Value> {
    let get: () throws -> Value

    func map<Other>(_ transform: @escaping (Value) throws -> Other) -> Deferred<Other> {
        Deferred<Other> { try transform(get()) }
    }
}

/// One database transaction, which pipelines its statements.
///
/// Statements are queued. Asking for any result sends the whole queue in one round trip, so
/// callers queue everything that they can before they ask. After an error every call rethrows it.
final class Transaction {
    enum Mode {
        case read, write
        /// A write that a failover may lose, so its commit waits for no replica.
        case upkeep
    }

    /// Statements that run first, and a check of their rows that precedes every other result.
    struct OpeningCheck {
        let statements: [SQL]
        let check: ([[Row]]) throws -> Void
    }

    private final class Slot { var rows: [Row]? }

    /// Forces index scans, which suit every statement of the store. A growing table has stale
    /// statistics, and the planner would otherwise scan or sort all of it.
    private static let plannerSettings: SQL = """
        set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true),
        set_config('enable_hashjoin', 'off', true), set_config('enable_mergejoin', 'off', true),
        set_config('enable_sort', 'off', true), set_config('jit', 'off', true)
        """

    /// Shorter than the client's timeout. The server does not notice that a client has left while
    /// it waits for a lock, so each timeout of the client would leave a session behind.
    private static let lockSecondsMax: Int = Int(Connection.timeoutSeconds) - 10

    private let pool: ConnectionPool
    private let mode: Mode
    private let openingCheck: OpeningCheck?
    private var connection: Connection?
    private var queued: [(statement: SQL, slot: Slot)] = []
    private var failure: (any Error)?
    /// Whether COMMIT was sent. If the connection failed after that, the outcome is unknown.
    private(set) var hasSentCommit = false

    private init(_ pool: ConnectionPool, mode: Mode, openingCheck: OpeningCheck?) {
        (self.pool, self.mode, self.openingCheck) = (pool, mode, openingCheck)
    }

    /// Runs `body` in a transaction. A writing one is rolled back unless `body` commits it.
    static func run<T>(
        _ mode: Mode, on pool: ConnectionPool, openingCheck: OpeningCheck? = nil,
        body: (Transaction) throws -> T
    ) throws -> T {
        try pool.withPermit {
            let transaction = Transaction(pool, mode: mode, openingCheck: openingCheck)
            defer { transaction.end() }
            return try body(transaction)
        }
    }

    /// A snapshot on a connection of its own, which lasts until the transaction is released.
    static func snapshot(_ settings: PostgresSettings, openingCheck: OpeningCheck) throws
        -> Transaction
    {
        let transaction = Transaction(
            ConnectionPool(settings, size: 1), mode: .read, openingCheck: openingCheck)
        try transaction.start()
        return transaction
    }

    /// An SQL expression for the number that tells this store from others in the same database.
    ///
    /// The subquery hides the value from the planner. For a store that its statistics do not know
    /// yet, it would expect no rows and consider all indexes that start with `store` equally good.
    var store: SQL { "(SELECT \(pool.settings.store))" }

    func commitCounter() -> Deferred<CommitCounter> {
        queue(CommitCounter.query(store: pool.settings.store)).map { CommitCounter($0) }
    }

    @discardableResult
    func queue(_ statement: SQL) -> Deferred<[Row]> {
        let slot = Slot()
        queued.append((statement, slot))
        return Deferred {
            if slot.rows == nil { try self.flush() }
            return slot.rows ?? []
        }
    }

    func rows(_ statement: SQL) throws -> [Row] { try queue(statement).get() }

    /// Returns once the opening check has passed.
    func start() throws {
        if connection == nil { try flush() }
        if let failure { throw failure }
    }

    /// Sends what is queued together with COMMIT, but never before the opening check has passed.
    func commit() throws {
        try start()
        queue("COMMIT")
        hasSentCommit = true
        try flush()
    }

    private func flush() throws {
        if let failure { throw failure }
        let batch = exchange(&queued, with: [])
        do {
            let statements = batch.map(\.statement)
            let results = try connection?.run(statements) ?? begin(with: statements)
            for (pending, rows) in zip(batch, results) { pending.slot.rows = rows }
        } catch {
            failure = error
            throw error
        }
    }

    private func begin(with statements: [SQL]) throws -> [[Row]] {
        let preamble: [SQL] = preamble
        let opening: [SQL] = preamble + (openingCheck?.statements ?? [])
        func start(on candidate: Connection) throws -> [[Row]] {
            connection = candidate
            let results = try candidate.run(
                opening + statements, firstResultSeconds: pool.settings.failoverSeconds)
            try openingCheck?.check(Array(results[preamble.count..<opening.count]))
            return Array(results.dropFirst(opening.count))
        }
        if let idle = pool.takeIdle() {
            do {
                return try start(on: idle)
            } catch let failure as PostgresFailure where failure.kind == .disconnected {
                // It broke while it was idle, and nothing has happened yet.
                connection = nil
                pool.discardIdle()
            }
        }
        return try start(on: try pool.connect())
    }

    private var preamble: [SQL] {
        let leaseSeconds: Int = pool.settings.leaseSeconds
        let lockTimeout: String = "\(min(leaseSeconds, Self.lockSecondsMax))s"
        let common: SQL =
            "SELECT \(Self.plannerSettings), set_config('lock_timeout', \(lockTimeout), true)"
        if mode == .read { return ["BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", common] }
        // A writer locks the row of the lease (the exclusive right to write). If this process
        // freezes, the idle timeout unlocks the row, so that another process can take over.
        // Warnings are enabled, because only a warning reports a cancelled wait for a replica.
        let idleTimeout: String = "\(leaseSeconds)s"
        let durability: SQL =
            mode == .upkeep
            ? "'local'" : "coalesce(nullif(current_setting('synchronous_commit'), 'off'), 'on')"
        return [
            "BEGIN ISOLATION LEVEL READ COMMITTED",
            """
            \(common), set_config('idle_in_transaction_session_timeout', \(idleTimeout), true),
            set_config('synchronous_commit', \(durability), true),
            set_config('client_min_messages', 'warning', true)
            """,
        ]
    }

    private func end() {
        guard let connection = connection.take() else { return }
        if let failure = failure as? PostgresFailure,
            failure.isConnectionError || failure.kind == .readOnly
        {
            // A read-only server may be a former primary; a new connection finds the current one.
            return pool.discardIdle()
        }
        if !hasSentCommit || failure != nil {
            do { try connection.post(mode == .read ? "COMMIT" : "ROLLBACK") } catch { return }
        }
        pool.release(connection)
    }
}
