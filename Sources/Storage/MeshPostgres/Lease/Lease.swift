// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshCrypto
internal import MeshStore
internal import Synchronization

/// Runs a store's transactions under its lease, and renews the lease.
///
/// Every writing transaction starts by locking the lease row, conditional on this process's token.
/// The lock orders it against a takeover, so a replaced holder cannot commit. Each also advances
/// the `CommitCounter`, which reveals the outcome of a lost COMMIT and a database that has gone
/// back in time. Only renewals update the row. Safety does not depend on any clock.
final class Lease: Sendable {
    private static let attemptsMax = 8
    private static let tickMilliseconds = 250
    private static let readerCount = 12

    let settings: PostgresSettings
    private let writer: ConnectionPool
    private let readers: ConnectionPool
    /// Serializes the writing transactions together with their bookkeeping.
    private let turn = Mutex(())
    private let state: Mutex<LeaseState>
    private let timer = DispatchQueue(label: "mesh.store.lease")

    init(_ settings: PostgresSettings) {
        self.settings = settings
        let unheld = LeaseRow(store: settings.store, token: [], address: "(0,0)", feedLimit: 0)
        state = Mutex(LeaseState(row: unheld))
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
            let (result, rows) = try Transaction.run(.write, on: writer) { transaction in
                let result = try body(transaction)
                let rows = transaction.queue(
                    """
                    UPDATE holdfast.store SET holder = \(token), beats = beats + 1,
                    lease_seconds = \(settings.leaseSeconds), commits = commits + 1
                    WHERE store = \(transaction.store) RETURNING commits, arrival, ctid::text
                    """)
                CommitMark.restart(in: transaction)
                try transaction.commit()
                return (result, try rows.get())
            }
            let mark = CommitMark(rows)
            let row = LeaseRow(
                store: settings.store, token: token, address: rows.first?.text(2) ?? "(0,0)",
                feedLimit: mark.feedEnd)
            let isFirst = state.withLock { state in
                defer { state = LeaseState(row: row, mark: mark) }
                return state.row.token.isEmpty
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
        let entry = fence(known, isLocking: false, accepted: known.mark.commits...Int.max)
        do {
            return try Transaction.run(.read, on: readers, entry: entry, body: body)
        } catch let failure as PostgresFailure {
            throw note(failure, isOutage: false)
        }
    }

    /// Opens a snapshot like that of `read`, which lasts until it is released.
    func snapshot() throws -> Transaction {
        if let error = availability.error { throw error }
        let known: LeaseState = state.withLock { $0 }
        let entry = fence(known, isLocking: false, accepted: known.mark.commits...Int.max)
        return try Transaction.snapshot(settings, entry: entry)
    }

    /// Runs `body` in a fenced transaction and commits it. `body` may run several times.
    ///
    /// - Parameter feedEnd: The path to the feed's end in the result, if `body` can move it.
    /// - Throws: `StoreError.unavailable` also if the outcome stays unknown. Should the transaction
    ///   turn out to have committed, the lease counts as lost, because its effects were not applied
    ///   in memory.
    func write<T: Sendable>(
        feedEnd: KeyPath<T, UInt64>? = nil, _ body: (Transaction) throws -> T
    ) throws -> T {
        if let error = availability.error { throw error }
        return try turn.withLock { _ in
            var attempt = 0
            while true {
                attempt += 1
                do { return try writeOnce(feedEnd: feedEnd, body) } catch let failure
                    as PostgresFailure
                {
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

    private func writeOnce<T>(
        feedEnd: KeyPath<T, UInt64>?, _ body: (Transaction) throws -> T
    ) throws -> T {
        let known: LeaseState = state.withLock { $0 }
        let before: Int = known.mark.commits
        var sent: T?
        do {
            let entry = fence(known, isLocking: true, accepted: before...before)
            return try Transaction.run(.write, on: writer, entry: entry) { transaction in
                let result: T = try body(transaction)
                // Bounded: it counts this store's transactions.
                let mark = CommitMark(
                    commits: before + 1,
                    feedEnd: feedEnd.map { result[keyPath: $0] } ?? known.mark.feedEnd)
                mark.replace(known.mark, in: transaction)
                // Back-to-back writes can starve the renewal timer, so a write renews too.
                let renews: Bool =
                    mark.feedEnd > known.row.feedLimit
                    || known.isRenewalDue(lease: settings.lease, now: .now)
                defer { if transaction.hasSentCommit { sent = result } }
                try commit(transaction, at: mark, renewing: renews ? known.row : nil)
                return result
            }
        } catch let failure as PostgresFailure where failure.isOfConnection {
            guard let sent, try hasCommitted(after: before) else { throw failure }
            return sent
        }
    }

    private func commit(
        _ transaction: Transaction, at mark: CommitMark, renewing row: LeaseRow?
    ) throws {
        let sentAt = ContinuousClock.now
        let pending: Deferred<LeaseRow>? = row?.renew(at: mark, in: transaction)
        try transaction.commit()
        let renewed: LeaseRow? = try pending?.get()
        state.withLock { state in
            state.mark = mark
            if let renewed { (state.row, state.renewed, state.outage) = (renewed, sentAt, nil) }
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
                guard ContinuousClock.now < deadline, failure.kind != .missing else { throw error }
                usleep(UInt32(Self.tickMilliseconds) * 1000)
            }
        }
    }

    /// Returns the number of committed transactions.
    private func renew(accepted: ClosedRange<Int>) throws -> Int {
        let known: LeaseState = state.withLock { $0 }
        let entry = fence(known, isLocking: true, accepted: accepted)
        return try Transaction.run(.write, on: writer, entry: entry) { transaction in
            let rows: Deferred<[Row]> = transaction.queue(CommitMark.query(store: settings.store))
            // A restore may have begun during the outage.
            if known.outage != nil { try Schema.requireComplete(in: transaction) }
            let mark = CommitMark(try rows.get())
            try commit(transaction, at: mark, renewing: known.row)
            return mark.commits
        }
    }

    /// Verifies that this process holds the lease, and that the commit count is in `accepted`. A
    /// second statement reads the count, so that it sees a transaction that the first waited for.
    private func fence(
        _ known: LeaseState, isLocking: Bool, accepted: ClosedRange<Int>
    ) -> Transaction.Guard {
        Transaction.Guard(statements: [
            known.row.holds(isLocking: isLocking), CommitMark.query(store: settings.store),
        ]) { results in
            guard let held: Row = results[0].first, !held.isNull(0) else {
                throw PostgresFailure.missing("the database has no store \(known.row.store)")
            }
            let found: Int? = held.bool(0) ? CommitMark(results[1]).commits : nil
            let loss: String? = self.state.withLock { state in
                state.loss = state.loss ?? LeaseState.loss(found: found, accepted: accepted)
                return state.loss
            }
            if let loss { throw StoreError.unavailable(loss) }
        }
    }

    private func note(_ failure: PostgresFailure, isOutage: Bool) -> StoreError {
        state.withLock { state in
            if failure.kind != .diskFull { state.failureCount += 1 }
            if isOutage { state.outage = failure }
            // The next process waits until the store is back.
            if failure.kind == .missing { state.loss = state.loss ?? failure.message }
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
            guard known.outage != nil || known.isRenewalDue(lease: settings.lease, now: .now) else {
                return true
            }
            do { _ = try renew(accepted: known.mark.commits...known.mark.commits) } catch {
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
            if known.isClosed || known.row.token.isEmpty || known.outage?.kind == .timedOut {
                return
            }
            // If this fails, or an overlay remains that 0.2.0 cannot read, the lease expires.
            try? Transaction.run(.write, on: writer) { transaction in
                transaction.queue(
                    """
                    UPDATE holdfast.store SET holder = NULL, beats = beats + 1
                    WHERE store = \(transaction.store) AND holder = \(known.row.token)
                    AND lease_seconds < \(Overlay.leaseFlag)
                    """)
                try transaction.commit()
            }
        }
    }
}
