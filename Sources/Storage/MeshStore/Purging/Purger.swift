// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// Schedules retention for all scopes of a store. `run` blocks, so call it on a reader thread.
///
/// Central servers write purge lists, which name the records to remove, and every server deletes
/// the listed records. Revoking a central server may discard its lists. Site servers then ask the
/// centre to list the records again, by writing a `RelistRequest` into their `_status` scope.
package struct Purger: Sendable {
    /// How long the feed keeps the notice that a record was removed.
    private static let noticeLifetime = Duration.seconds(30 * 86_400)
    private static let waitMax = Duration.seconds(86_400)
    private static let retryDelay = Duration.seconds(30)

    private struct Timer {
        let start: UInt64
        let wait: Duration

        /// Returns zero if the clock has been set back.
        func remaining(at now: UInt64) -> Duration {
            now < start ? .zero : max(.zero, wait - .milliseconds(now - start))
        }
    }

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private var timers: [Scope: Timer] = [:]
    private var cachedRevocationTimes: [UInt64]?
    private var nextRun = Timer(start: 0, wait: .zero)
    private var archiveTimer: Timer = Timer(start: 0, wait: .zero)

    package init(_ writer: StoreWriter) { self.writer = writer }

    /// Whether `run` has anything to look at. It does not read the database.
    package var isDue: Bool {
        nextRun.remaining(at: store.nowMs) == .zero || !store.purging.pending.withLock(\.isEmpty)
    }

    /// Purges the scopes that are due, and prunes the archive of `DiscardedRecords`.
    ///
    /// - Parameter conditions: Whether the clock can be trusted, and which peers are in sync.
    /// - Parameter pause: Called between steps. It may wait, or throw to end the work.
    /// - Throws: The first failure. The other scopes still run, and a failed scope is retried.
    package mutating func run(_ conditions: PurgeConditions, pause: @escaping () throws -> Void)
        throws
    {
        let now = store.nowMs
        let changes = store.purging.pending.withLock {
            exchange(&$0, with: PurgeState.PendingChanges(affectsAll: false))
        }
        let isCentral: Bool = store.identity.certificate.ticket.isCentral
        // A scope without a timer is due. The answer to a relist request may concern any scope.
        if changes.affectsAll || (!isCentral && !changes.relistScopes.isEmpty) { timers = [:] }
        timers = timers.filter {
            !changes.audiences.contains($0.key.audience) && !changes.relistScopes.contains($0.key)
        }
        if changes.affectsAll { cachedRevocationTimes = nil }
        if changes.affectsAll { archiveTimer = Timer(start: 0, wait: .zero) }
        nextRun = Timer(start: now, wait: Self.retryDelay)
        // Run at least once per shortest retention period, as a new scope may appear at any time.
        let periods = try store.policies.all().compactMap(\.document.retention.period?.duration)
        var wait = min(Self.waitMax, periods.min() ?? Self.waitMax)
        let archiveInterval: Duration = min(wait, .seconds(3600))
        var failure: (any Error)?
        for scope in try store.scopes()
        where !scope.isBuiltIn || (isCentral && CopyCodec.isStatus(scope)) {
            if (timers[scope]?.remaining(at: now) ?? .zero) == .zero {
                try pause()
                do {
                    let delay: Duration? = try store.purging.exclusively {
                        try work(on: scope, conditions, pause: pause)
                    }
                    timers[scope] = Timer(start: now, wait: delay ?? Self.waitMax)
                } catch {
                    failure = failure ?? error
                    timers[scope] = Timer(start: now, wait: Self.retryDelay)
                }
            }
            wait = min(wait, timers[scope]?.remaining(at: now) ?? wait)
        }
        try store.purging.blocklists.save(using: writer)
        try pause()
        try store.purging.exclusively {
            try writer.purges.updateStalls()
            try forgetOldNotices(at: now)
        }
        if archiveTimer.remaining(at: now) == .zero {
            try store.purging.exclusively {
                try DiscardedRecords(store).prune(by: conditions, using: writer)
            }
            archiveTimer = Timer(start: now, wait: archiveInterval)
        }
        if try !DiscardedRecords(store).pageTable().isEmpty { wait = min(wait, archiveInterval) }
        nextRun = Timer(start: now, wait: wait)
        if let failure { throw failure }
    }

    /// Purges an application's scope, or reviews the relist requests in a built-in `_status` scope.
    /// Returns the time until the scope is due again, or nil if it has no work.
    private mutating func work(
        on scope: Scope, _ conditions: PurgeConditions, pause: @escaping () throws -> Void
    ) throws -> Duration? {
        let revocationTimes: [UInt64] = try cachedRevocationTimes ?? readCentreRevocations()
        cachedRevocationTimes = revocationTimes
        guard scope.isBuiltIn else {
            var purge: ScopePurge? = try ScopePurge(scope, in: writer, pause: pause)
            return try purge?.run(conditions, revokedCentres: revocationTimes.count)
        }
        let revokedRecently: Bool = revocationTimes.contains {
            .milliseconds(max(conditions.now, $0) - min(conditions.now, $0))
                < PurgeLedger.relistPeriod
        }
        return try RelistReview(
            writer: writer, now: conditions.now, wasCentreRevoked: revokedRecently, pause: pause
        ).run(in: scope)
    }

    /// Returns the times at which central servers were revoked. If this server replaced a revoked
    /// central server, it may never have received that server's certificate. A revoked server
    /// without a known certificate therefore counts as central. A revocation of unused tickets
    /// has the node ID zero, and is ignored.
    private func readCentreRevocations() throws -> [UInt64] {
        guard store.identity.certificate.ticket.isCentral else { return [] }
        return try store.allRevocations().filter { revocation in
            try revocation.node != .zero
                && store.certificates.latest(of: revocation.node)?.ticket.isCentral != false
        }.map(\.created)
    }

    private func forgetOldNotices(at now: UInt64) throws {
        let lifetime = Self.noticeLifetime
        // A feed position normally shows its age, but not after the clock was set back. So also
        // keep a timeline, which notes the end of the feed once a day (`waitMax`).
        let timeline = try writer.purges.updateTimeline(
            "notices", at: now, interval: Self.waitMax, span: lifetime)
        let lastOldPosition = timeline.lastPosition(olderThan: lifetime, at: now)
        try writer.purges.removeFeedNotices(
            of: nil, through: max(lastOldPosition, store.lastPosition.earlier(by: lifetime)))
    }
}
