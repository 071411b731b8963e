// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshRules

/// Keeps a timer for each key with a time to live, and writes the tombstones that are due.
///
/// It finds such keys in the change feed, which it reads after a start and whenever a transaction
/// has changed a key's lifetime. Several servers have a timer for the same key, so `ExpiryTurns`
/// decides which one writes the tombstone. The article `ExpiryFormat` has the design.
package struct Expirer {
    private typealias Updates = [ExpiryQueue.ID: ExpiryQueue.Update]

    private struct Plan {
        let updates: Updates
        let due: [ExpiringKeys.Key]
        let hasMoreFeed: Bool
    }

    private static let saveIntervalsMs: ClosedRange<UInt64> = 2000...600_000

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let keys: ExpiringKeys
    private let now: @Sendable () -> Instant
    private var queue: ExpiryQueue
    /// When the queue was opened, and the server's uptime by then, in milliseconds and summed over
    /// restarts. Timers count in this uptime. Nil until the queue is open.
    private var opened: (uptime: UInt64, at: Instant)?
    private var saved = ExpiryQueue.Progress()
    private var position: FeedPosition = .beginning
    /// `ttlChanges` when the feed was last read to its end; nil if it has not been yet.
    private var ttlChangesAtFeedEnd: Int?
    /// A wall clock reading that peers have confirmed, in milliseconds since 1970. The monotonic
    /// clock advances it, so a change of the system clock has no effect until peers confirm it.
    package var confirmedClock: (wall: UInt64, at: Instant)?

    /// - Parameter now: A monotonic clock.
    package init(_ writer: StoreWriter, now: @escaping @Sendable () -> Instant) {
        (self.writer, self.now) = (writer, now)
        keys = ExpiringKeys(writer: writer)
        queue = ExpiryQueue(writer.reader.localState)
    }

    package var hasTimers: Bool { queue.nextCheck != nil }

    /// Whether `step` has anything to do. This reads no disk.
    package var hasWork: Bool {
        ttlChangesAtFeedEnd != ttlChanges || queue.mayHaveDueTimers(at: time)
    }

    private var ttlChanges: Int { store.statistics.counts.ttlChanges }

    private var time: ExpiryTime {
        func elapsed(since start: Instant) -> UInt64 {
            UInt64(clamping: now().since(start).nanoseconds / 1_000_000)
        }
        return ExpiryTime(
            totalUptime: opened.map { $0.uptime + elapsed(since: $0.at) } ?? 0,
            wallClock: confirmedClock.map { $0.wall + elapsed(since: $0.at) })
    }

    /// Handles one page of the feed and one of the timers. It may be called again after an error.
    ///
    /// - Returns: Whether more work may be waiting.
    package mutating func step(_ turns: ExpiryTurns) async throws -> Bool {
        let plan: Plan = try plan(turns)
        return try finish(plan, results: await keys.expire(plan.due))
    }

    /// A synchronous `step`, for a host without Swift concurrency.
    ///
    /// - Parameter write: Stores a tombstone, and returns the error if that fails.
    package mutating func step(_ turns: ExpiryTurns, write: (WriteRequest) -> StoreError?) throws
        -> Bool
    {
        let plan: Plan = try plan(turns)
        return try finish(plan, results: plan.due.map { ($0.name, write($0.tombstone)) })
    }

    private mutating func plan(_ turns: ExpiryTurns) throws -> Plan {
        try resettingIfCorrupt {
            if $0.opened == nil { try $0.open() }
            let hasMoreFeed: Bool = try $0.readFeedPage()
            return try $0.checkDueTimers(turns, hasMoreFeed: hasMoreFeed)
        }
    }

    private mutating func resettingIfCorrupt<Value>(_ work: (inout Self) throws -> Value) throws
        -> Value
    {
        do {
            return try work(&self)
        } catch let error as ExpiryQueue.Corruption {
            (opened, ttlChangesAtFeedEnd) = (nil, nil)
            try queue.removeAll()
            throw error
        }
    }

    /// Saves the feed position and the total uptime. A crash loses the uptime since the last save,
    /// and delays every timer by that much. The time between saves is therefore a tenth of the wait
    /// for the next timer, clamped to `saveIntervalsMs`.
    package mutating func saveProgress(isStopping: Bool) throws {
        guard opened != nil, store.writeRefusal == nil else { return }
        // If no lifetime has changed, skip to the feed's end. Read that end first: the store raises
        // `ttlChanges` before it extends the feed, so the count includes every change up to `end`.
        let end: FeedPosition = store.lastPosition
        if ttlChangesAtFeedEnd == ttlChanges { position = max(position, end) }
        guard hasTimers || position != saved.position else { return }
        let wait: UInt64 = max(queue.nextCheck ?? .max, saved.totalUptime) - saved.totalUptime
        let interval: UInt64 = min(
            max(wait / 10, Self.saveIntervalsMs.lowerBound), Self.saveIntervalsMs.upperBound)
        if isStopping || time.totalUptime >= saved.totalUptime + interval {
            try commit([:], at: position)
        }
    }

    private mutating func open() throws {
        saved = try queue.open()
        // A rebuild of the database invalidates the position. Rereading the feed restarts no timer.
        position = try store.resume(saved.position, of: saved.feedEpoch) ?? .beginning
        opened = (saved.totalUptime, now())
    }

    /// Updates the timers of the keys in the feed's next page. Returns false at the feed's end.
    private mutating func readFeedPage() throws -> Bool {
        let count: Int = ttlChanges
        guard count != ttlChangesAtFeedEnd else { return false }
        guard let (names, end) = try keys.changed(after: position) else {
            ttlChangesAtFeedEnd = count
            return false
        }
        let timers: [ExpiryQueue.ID: ExpiryTimer] = try queue.timers(names.map(ExpiryQueue.id))
        var updates: Updates = [:]
        for name in names {
            let id: ExpiryQueue.ID = ExpiryQueue.id(of: name)
            let timer: ExpiryTimer? = try keys.key(named: name).map {
                ExpiryTimer($0.lifetime, in: name.scope, continuing: timers[id], at: time)
            }
            if timer != timers[id] { updates[id] = (timers[id], timer) }
        }
        if !updates.isEmpty { try commit(updates, at: end) }
        position = end
        return true
    }

    private mutating func checkDueTimers(_ turns: ExpiryTurns, hasMoreFeed: Bool) throws -> Plan {
        var updates: Updates = [:]
        var due: [ExpiringKeys.Key] = []
        for (id, old) in try queue.dueTimers(at: time) {
            updates[id] = (old, nil)
            guard let key = try keys.key(of: old) else { continue }
            var timer = ExpiryTimer(key.lifetime, in: old.scope, continuing: old, at: time)
            if let overdue = timer.overdue(at: time) {
                timer.postpone(at: time)  // Check again later, in case no tombstone is written now.
                if turns.mayExpire(
                    writtenBy: timer.dot.author.node, homeSite: key.homeSite, overdue: overdue)
                {
                    due.append(key)
                }
            }
            updates[id] = (old, timer)
        }
        return Plan(updates: updates, due: due, hasMoreFeed: hasMoreFeed)
    }

    private mutating func finish(_ plan: Plan, results: [(KeyName, StoreError?)]) throws -> Bool {
        var updates: Updates = plan.updates
        if updates.isEmpty { return plan.hasMoreFeed }
        var failure: StoreError?
        for (name, error) in results {
            let id: ExpiryQueue.ID = ExpiryQueue.id(of: name)
            switch error?.cause {
            case nil: updates[id]?.new = nil  // The key has expired, so delete its timer.
            // The key was written meanwhile, or an operator has taken away the right to write.
            case .refused(.preconditionFailed)?, .refused(.notGranted)?, .refused(.revoked)?,
                .leaving?:
                break
            // A namespace that takes no deletions must not hold up the timers of the others.
            case .refused(.unknownNamespace)?, .refused(.wrongMerge)?, .repairing?, .notFilled?:
                break
            // Drop the update. The timer stays due, so each step fails until the cause is fixed.
            default: (updates[id], failure) = (nil, error)
            }
        }
        if !updates.isEmpty { try resettingIfCorrupt { try $0.commit(updates, at: $0.position) } }
        if let failure { throw failure }
        return true
    }

    private mutating func commit(_ updates: Updates, at position: FeedPosition) throws {
        let progress = ExpiryQueue.Progress(
            totalUptime: time.totalUptime, position: position, feedEpoch: store.epoch)
        try queue.commit(updates, progress: progress)
        saved = progress
    }
}
