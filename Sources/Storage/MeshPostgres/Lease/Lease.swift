// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshCrypto
internal import MeshStore
internal import Synchronization

/// Runs a store's transactions under its lease, and renews the lease.
///
/// Every writing transaction starts by updating the lease row, conditional on this process's
/// token. The row lock orders it against a takeover, so a replaced holder cannot commit. The row
/// also counts the transactions, which reveals the outcome of a lost COMMIT and a database that
/// has gone back in time. Safety does not depend on any clock.
final class Lease: Sendable {
    private static let attemptsMax = 8
    private static let tickMilliseconds = 250
    private static let readerCount = 12

    let settings: PostgresSettings
    private let writer: ConnectionPool
    private let readers: ConnectionPool
    /// Serializes the writing transactions together with their bookkeeping.
    private let turn = Mutex(())
    private let state = Mutex(LeaseState())
    private let timer = DispatchQueue(label: "mesh.store.lease")

    init(_ settings: PostgresSettings) {
        self.settings = settings
        writer = ConnectionPool(settings, size: 1)
        readers = ConnectionPool(settings, size: Self.readerCount)
    }

    var availability: Availability {
        state.withLock { $0.availability(lease: settings.lease, now: .now) }
    }

    var failureCount: Int { state.withLock(\.failureCount) }

    /// Takes the lease in one transaction with `body`, which must lock the row and may refuse.
    func acquire<T: Sendable>(_ body: (Transaction) throws -> T) throws -> T {
        try turn.withLock { _ in
            let token = Sodium.random(16)
            let (result, commits) = try Transaction.run(.write, on: writer) { transaction in
                let result = try body(transaction)
                let rows = transaction.queue(
                    """
                    UPDATE holdfast.store SET holder = \(token), beats = beats + 1,
                    lease_seconds = \(settings.leaseSeconds), commits = commits + 1
                    WHERE store = \(transaction.store) RETURNING commits
                    """)
                try transaction.commit()
                return (result, try rows.get().first?.int(0) ?? 0)
            }
            let isFirst = state.withLock { state in
                defer { state = LeaseState(token: token, commits: commits) }
                return state.token.isEmpty
            }
            if isFirst { scheduleRenewal() }
            return result
        }
    }

    /// Runs `body` on one snapshot, which has everything that this process has committed.
    func read<T>(_ body: (Transaction) throws -> T) throws -> T {
        let known = state.withLock { $0 }
        if let loss = known.loss { throw StoreError.unavailable(loss) }
        if let outage = known.outage, outage.isOfConnection { throw outage.storeError }
        if case .expired(let reason) = availability, known.outage == nil {
            throw note(PostgresFailure(.timedOut, reason), isOutage: false)
        }
        let entry = Transaction.Guard(
            statement: """
                SELECT commits FROM holdfast.store
                WHERE store = \(settings.store) AND holder = \(known.token)
                """
        ) { try self.verify($0, accepted: known.commits...Int.max) }
        do {
            return try Transaction.run(.read, on: readers, entry: entry, body: body)
        } catch let failure as PostgresFailure {
            throw note(failure, isOutage: false)
        }
    }

    /// Runs `body` in a fenced transaction and commits it. `body` may run several times.
    ///
    /// - Throws: `StoreError.unavailable` also if the outcome stays unknown. Should the transaction
    ///   turn out to have committed, the lease counts as lost, because its effects were not applied
    ///   in memory.
    func write<T: Sendable>(_ body: (Transaction) throws -> T) throws -> T {
        if let error = availability.error { throw error }
        return try turn.withLock { _ in
            var attempt = 0
            while true {
                attempt += 1
                do { return try writeOnce(body) } catch let failure as PostgresFailure {
                    let canRetry = [.conflict, .duplicate, .disconnected].contains(failure.kind)
                    let isOutage = failure.isOfConnection || failure.kind == .readOnly
                    guard canRetry, attempt < Self.attemptsMax,
                        !isOutage || (attempt < 3 && availability == .available)
                    else { throw note(failure, isOutage: isOutage) }
                    if failure.kind == .conflict { usleep(.random(in: 0...1000 << attempt)) }
                }
            }
        }
    }

    private func writeOnce<T>(_ body: (Transaction) throws -> T) throws -> T {
        let (before, began) = (state.withLock(\.commits), ContinuousClock.now)
        var sent: T?
        do {
            // Bounded: it counts this store's transactions.
            let entry = fence(counting: 1) {
                try self.verify($0, accepted: before + 1...before + 1)
            }
            let result = try Transaction.run(.write, on: writer, entry: entry) { transaction in
                let result = try body(transaction)
                defer { if transaction.hasSentCommit { sent = result } }
                try transaction.commit()
                return result
            }
            state.withLock { ($0.commits, $0.renewed) = (before + 1, began) }
            return result
        } catch let failure as PostgresFailure where failure.isOfConnection {
            guard let sent, try hasCommitted(after: before) else { throw failure }
            return sent
        }
    }

    /// Finds the outcome of a COMMIT whose response was lost.
    ///
    /// The renewal waits for the row lock of that transaction. It also commits after it, so with
    /// synchronous replication both are on the replica when it returns.
    private func hasCommitted(after before: Int) throws -> Bool {
        let deadline = ContinuousClock.now + settings.lease
        while true {
            do {
                return try renew(accepted: before...before + 1) > before
            } catch let failure as PostgresFailure {
                let error = note(failure, isOutage: true)
                guard ContinuousClock.now < deadline else { throw error }
                usleep(UInt32(Self.tickMilliseconds) * 1000)
            }
        }
    }

    /// Returns the number of committed transactions.
    private func renew(accepted: ClosedRange<Int>) throws -> Int {
        let began = ContinuousClock.now
        var commits = 0
        let entry = fence(counting: 0) { rows in
            try self.verify(rows, accepted: accepted)
            commits = rows[0].int(0)
        }
        try Transaction.run(.write, on: writer, entry: entry) { try $0.commit() }
        state.withLock { ($0.commits, $0.renewed, $0.outage) = (commits, began, nil) }
        return commits
    }

    private func fence(
        counting step: Int, check: @escaping ([Row]) throws -> Void
    ) -> Transaction.Guard {
        Transaction.Guard(
            statement: """
                UPDATE holdfast.store SET beats = beats + 1, commits = commits + \(step)
                WHERE store = \(settings.store) AND holder = \(state.withLock(\.token))
                RETURNING commits
                """, check: check)
    }

    private func verify(_ rows: [Row], accepted: ClosedRange<Int>) throws {
        let loss = state.withLock { state in
            state.loss =
                state.loss ?? LeaseState.loss(found: rows.first?.int(0), accepted: accepted)
            return state.loss
        }
        if let loss { throw StoreError.unavailable(loss) }
    }

    private func note(_ failure: PostgresFailure, isOutage: Bool) -> StoreError {
        state.withLock { state in
            if failure.kind != .diskFull { state.failureCount += 1 }
            if isOutage { state.outage = failure }
        }
        return failure.storeError
    }

    private func scheduleRenewal() {
        timer.asyncAfter(deadline: .now() + .milliseconds(Self.tickMilliseconds)) { [weak self] in
            guard let self, renewIfDue() else { return }
            scheduleRenewal()
        }
    }

    /// Returns whether the lease is still to be renewed later.
    private func renewIfDue() -> Bool {
        turn.withLock { _ in
            let known = state.withLock { $0 }
            if known.isClosed || known.loss != nil { return false }
            if known.outage == nil, .now - known.renewed < settings.lease / 5 { return true }
            do { _ = try renew(accepted: known.commits...known.commits) } catch {
                if let failure = error as? PostgresFailure { _ = note(failure, isOutage: true) }
            }
            return true
        }
    }

    /// Gives up the lease, so that the next process need not wait for it to expire.
    func release() {
        turn.withLock { _ in
            let known = state.withLock { state in
                defer { state.isClosed = true }
                return state
            }
            defer { for pool in [writer, readers] { pool.close() } }
            if known.isClosed || known.token.isEmpty || known.outage?.kind == .timedOut { return }
            // If this fails, the lease expires.
            try? Transaction.run(.write, on: writer) { transaction in
                transaction.queue(
                    """
                    UPDATE holdfast.store SET holder = NULL, beats = beats + 1
                    WHERE store = \(transaction.store) AND holder = \(known.token)
                    """)
                try transaction.commit()
            }
        }
    }
}
