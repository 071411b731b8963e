// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshCrypto
internal import MeshStore
internal import Synchronization

/// Ensures that only one process writes to a store, although standby processes share the database.
/// This class takes the lease, renews the lease, and runs every transaction of the store.
///
/// The lease is a database row that contains the holder's random token. Every write transaction
/// first locks the row and checks the token. A takeover needs the same lock. So once process B has
/// taken over from process A, A cannot commit, whatever the two clocks say.
///
/// Every write transaction also increments the `CommitCounter`, which is a separate row. The count
/// shows whether an unanswered COMMIT took effect, and whether the database has lost transactions.
/// Only renewals update the lease row.
final class Lease: Sendable {
    private static let attemptsMax = 8
    private static let outageAttemptsMax: Int = 3
    private static let tokenByteCount: Int = 16
    private static let tickMilliseconds = 250
    private static let readerCount = 12

    let settings: PostgresSettings
    private let writer: ConnectionPool
    private let readers: ConnectionPool
    /// Serializes the writing transactions together with their bookkeeping.
    private let writeLock = Mutex(())
    private let state: Mutex<LeaseState>
    private let timer = DispatchQueue(label: "mesh.store.lease")

    init(_ settings: PostgresSettings) {
        self.settings = settings
        // Until `acquire` succeeds, the token is empty and the physical address matches no row.
        let placeholder = LeaseRow(store: settings.store, token: [], ctid: "(0,0)", feedLimit: 0)
        state = Mutex(LeaseState(row: placeholder))
        writer = ConnectionPool(settings, size: 1)
        readers = ConnectionPool(settings, size: Self.readerCount)
    }

    var availability: Availability {
        state.withLock { $0.availability(lease: settings.lease, now: .now) }
    }

    var failureCount: Int { state.withLock(\.failureCount) }

    /// Takes the lease in one transaction with `body`, which must lock the row and may refuse.
    func acquire<T: Sendable>(_ body: (Transaction) throws -> T) throws -> T {
        try writeLock.withLock { _ in
            let token = Sodium.random(Self.tokenByteCount)
            let (result, rows) = try Transaction.run(.write, on: writer) { transaction in
                let result = try body(transaction)
                // `beats` counts the lease's heartbeats.
                let rows = transaction.queue(
                    """
                    UPDATE holdfast.store SET holder = \(token), beats = beats + 1,
                    lease_seconds = \(settings.leaseSeconds), commits = commits + 1
                    WHERE store = \(transaction.store)
                    RETURNING commits, arrival AS feed_end, ctid::text AS ctid
                    """)
                CommitCounter.restart(in: transaction)
                try transaction.commit()
                return (result, try rows.get())
            }
            let counter = CommitCounter(rows)
            let row = LeaseRow(
                store: settings.store, token: token, ctid: rows.first?["ctid"].text ?? "(0,0)",
                feedLimit: counter.feedEnd)
            let previous: LeaseState = state.withLock {
                exchange(&$0, with: LeaseState(row: row, counter: counter))
            }
            if previous.row.token.isEmpty { scheduleRenewal() }
            return result
        }
    }

    /// Runs `body` on a snapshot that includes every transaction this process has committed.
    func read<T>(_ body: (Transaction) throws -> T) throws -> T {
        let current = state.withLock { $0 }
        if let lossReason = current.lossReason { throw StoreError.unavailable(lossReason) }
        if let outage = current.outage, outage.isConnectionError { throw outage.storeError }
        if case .expired(let reason) = availability, current.outage == nil {
            throw recordFailure(PostgresFailure(.timedOut, reason), isOutage: false)
        }
        let leaseCheck = makeLeaseCheck(
            current, isLocking: false, expectedCommits: current.counter.commits...Int.max)
        do {
            return try Transaction.run(.read, on: readers, openingCheck: leaseCheck, body: body)
        } catch let failure as PostgresFailure {
            throw recordFailure(failure, isOutage: false)
        }
    }

    /// Opens a snapshot with the same guarantee as `read`. Release the result to end the snapshot.
    func snapshot() throws -> Transaction {
        if let error = availability.error { throw error }
        let current: LeaseState = state.withLock { $0 }
        let leaseCheck = makeLeaseCheck(
            current, isLocking: false, expectedCommits: current.counter.commits...Int.max)
        return try Transaction.snapshot(settings, openingCheck: leaseCheck)
    }

    /// Checks the lease, runs `body` and commits. A retry runs `body` again.
    ///
    /// - Parameter feedEnd: If `body` extends the change feed, where the result holds the new end.
    /// - Throws: `StoreError.unavailable` in an outage, even if the COMMIT may have succeeded. If
    ///   the COMMIT did succeed, this process's caches are stale, so the lease counts as lost.
    func write<T: Sendable>(
        feedEnd: KeyPath<T, UInt64>? = nil, _ body: (Transaction) throws -> T
    ) throws -> T {
        if let error = availability.error { throw error }
        return try writeLock.withLock { _ in
            var attempt = 0
            while true {
                attempt += 1
                do { return try writeOnce(feedEnd: feedEnd, body) } catch let failure
                    as PostgresFailure
                {
                    let canRetry = [.conflict, .duplicate, .disconnected].contains(failure.kind)
                    let isOutage = failure.isConnectionError || failure.kind == .readOnly
                    let canRetryOutage =
                        attempt < Self.outageAttemptsMax && availability == .available
                    guard canRetry, attempt < Self.attemptsMax, !isOutage || canRetryOutage
                    else { throw recordFailure(failure, isOutage: isOutage) }
                    if failure.kind == .conflict { usleep(.random(in: 0...1000 << attempt)) }
                }
            }
        }
    }

    private func writeOnce<T>(
        feedEnd: KeyPath<T, UInt64>?, _ body: (Transaction) throws -> T
    ) throws -> T {
        let current: LeaseState = state.withLock { $0 }
        let commitsBefore: Int = current.counter.commits
        var resultInDoubt: T?
        do {
            let leaseCheck = makeLeaseCheck(
                current, isLocking: true, expectedCommits: commitsBefore...commitsBefore)
            return try Transaction.run(.write, on: writer, openingCheck: leaseCheck) {
                transaction in
                let result: T = try body(transaction)
                // Bounded: the count grows by one per transaction, so it stays far below 2^63.
                let counter = CommitCounter(
                    commits: commitsBefore + 1,
                    feedEnd: feedEnd.map { result[keyPath: $0] } ?? current.counter.feedEnd)
                counter.replace(current.counter, in: transaction)
                // Back-to-back writes can starve the timer, so a write renews the lease too. This
                // also raises `feedLimit`, the upper bound on feed positions in the lease row.
                let renews: Bool =
                    counter.feedEnd > current.row.feedLimit
                    || current.isRenewalDue(lease: settings.lease, now: .now)
                defer { if transaction.hasSentCommit { resultInDoubt = result } }
                try commit(transaction, at: counter, renewing: renews ? current.row : nil)
                return result
            }
        } catch let failure as PostgresFailure where failure.isConnectionError {
            guard let resultInDoubt, try hasCommitted(after: commitsBefore) else { throw failure }
            return resultInDoubt
        }
    }

    private func commit(
        _ transaction: Transaction, at counter: CommitCounter, renewing row: LeaseRow?
    ) throws {
        let sentAt = ContinuousClock.now
        let pending: Deferred<LeaseRow>? = row?.renew(at: counter, in: transaction)
        try transaction.commit()
        let renewed: LeaseRow? = try pending?.get()
        state.withLock { state in
            state.counter = counter
            if let renewed { (state.row, state.renewedAt, state.outage) = (renewed, sentAt, nil) }
        }
    }

    /// Finds the outcome of a COMMIT whose response was lost.
    ///
    /// This renews the lease. The renewal needs the lock on the lease row, and therefore waits for
    /// the unanswered transaction to end. A synchronous replica receives commits in order, so a
    /// successful renewal also proves that the replica has the earlier transaction.
    private func hasCommitted(after commitsBefore: Int) throws -> Bool {
        let deadline = ContinuousClock.now + settings.lease
        while true {
            do {
                return try renew(expectedCommits: commitsBefore...commitsBefore + 1) > commitsBefore
            } catch let failure as PostgresFailure {
                let error = recordFailure(failure, isOutage: true)
                guard ContinuousClock.now < deadline, failure.kind != .missing else { throw error }
                usleep(UInt32(Self.tickMilliseconds) * 1000)
            }
        }
    }

    /// Renews the lease, and returns the store's number of committed transactions.
    private func renew(expectedCommits: ClosedRange<Int>) throws -> Int {
        let current: LeaseState = state.withLock { $0 }
        let leaseCheck = makeLeaseCheck(current, isLocking: true, expectedCommits: expectedCommits)
        return try Transaction.run(.write, on: writer, openingCheck: leaseCheck) { transaction in
            let counterQuery: Deferred<CommitCounter> = transaction.commitCounter()
            // A restore may have begun during the outage.
            if current.outage != nil { try Schema.requireComplete(in: transaction) }
            let counter: CommitCounter = try counterQuery.get()
            try commit(transaction, at: counter, renewing: current.row)
            return counter.commits
        }
    }

    /// Returns a check that this process holds the lease and that the commit count is in
    /// `expectedCommits`. The first statement may wait for another transaction. Only a later
    /// statement can see that transaction's changes, so a second statement reads the count.
    private func makeLeaseCheck(
        _ current: LeaseState, isLocking: Bool, expectedCommits: ClosedRange<Int>
    ) -> Transaction.OpeningCheck {
        Transaction.OpeningCheck(statements: [
            current.row.ownershipQuery(isLocking: isLocking),
            CommitCounter.query(store: settings.store),
        ]) { results in
            guard let ownership: Row = results[0].first, !ownership.only.isNull else {
                throw PostgresFailure.missing("the database has no store \(current.row.store)")
            }
            let holdsLease: Bool = ownership.only.bool
            let storedCommits: Int? = holdsLease ? CommitCounter(results[1]).commits : nil
            let lossReason: String? = self.state.withLock { state in
                state.lossReason =
                    state.lossReason
                    ?? LeaseState.lossReason(found: storedCommits, accepted: expectedCommits)
                return state.lossReason
            }
            if let lossReason { throw StoreError.unavailable(lossReason) }
        }
    }

    private func recordFailure(_ failure: PostgresFailure, isOutage: Bool) -> StoreError {
        state.withLock { state in
            if failure.kind != .diskFull { state.failureCount += 1 }
            if isOutage { state.outage = failure }
            // If the store was dropped, give up the lease. A restarted process waits for a restore.
            if failure.kind == .missing { state.lossReason = state.lossReason ?? failure.message }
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
        writeLock.withLock { _ in
            let current = state.withLock { $0 }
            if current.isClosed || current.lossReason != nil { return false }
            let isDue: Bool = current.isRenewalDue(lease: settings.lease, now: .now)
            guard isDue || current.outage != nil else { return true }
            let commits: Int = current.counter.commits
            do { _ = try renew(expectedCommits: commits...commits) } catch {
                if let failure = error as? PostgresFailure {
                    _ = recordFailure(failure, isOutage: true)
                }
            }
            return true
        }
    }

    /// Gives up the lease, so that the next process need not wait for it to expire.
    func release() {
        writeLock.withLock { _ in
            let current = state.withLock { state in
                defer { state.isClosed = true }
                return state
            }
            defer { for pool in [writer, readers] { pool.close() } }
            let wasAcquired: Bool = !current.row.token.isEmpty
            guard wasAcquired, !current.isClosed, current.outage?.kind != .timedOut else { return }
            // If this fails, the lease simply expires.
            try? Transaction.run(.write, on: writer) { transaction in
                transaction.queue(
                    """
                    UPDATE holdfast.store SET holder = NULL, beats = beats + 1
                    WHERE store = \(transaction.store) AND holder = \(current.row.token)
                    """)
                try transaction.commit()
            }
        }
    }
}
