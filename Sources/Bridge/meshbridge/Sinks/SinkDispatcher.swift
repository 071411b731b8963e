// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Sends a sink's events to the target, such as a message broker. `DeliveryQueue` decides what
/// happens next, and this actor performs the I/O.
///
/// An event that the target refuses is set aside as a dead letter. Many refusals in a row (a
/// streak) suggest that the target itself is broken. The queue then requeues the refused events and
/// pauses.
///
/// While sending is stalled by a pause or an outage, an operator may erase a record whose events
/// are already buffered. The dispatcher therefore checks for erasures before sending again.
///
/// A checkpointing sink stores the feed position in the target, together with the events.
actor SinkDispatcher {
    private static let pollInterval = Duration.milliseconds(250)
    /// How long the target may ask for retries before the status shows the sink as waiting.
    private static let deferralGrace = Duration.seconds(1)
    private static let erasureCheckInterval = Duration.seconds(1)
    /// How many batches are checked for erased records after a stall. This covers all buffers.
    private static let erasureFilterBatches = ReadAhead.batchesMax + 32

    private let connection: SinkConnection
    private let deadLetters: SinkDeadLetters
    private let progress: ProgressStore
    private let monitor: Monitor
    private let erasures: RecentErasures
    private let startedAt = ContinuousClock.now
    private var queue = DeliveryQueue()
    private var reportedPauseReason: String?
    /// The current batch's dead letters, which `load` skips if the feed repeats the batch.
    private var deadLetterIDs: Set<String> = []
    /// The delivery that the status reports as holding up the sink. An operator can skip it.
    private var blocker: Delivery?
    /// The id of the delivery at which the last send failed although the target was reachable.
    private var failedID: String?
    /// Recent refusals. A pause message may quote a refusal, whose record key must be redacted.
    private var refusals: [(reason: String, key: KeyRedaction)] = []
    private var isWaitShown = false
    /// Whether the target refused an event in the previous send on this connection.
    private var followsRefusal: Bool = false
    /// The start of the stall, or the last check for erasures during it.
    private var erasuresUncheckedSince: Duration?
    private var erasureFilter = (removals: Removals(), batchesLeft: 0)

    init(
        _ connection: SinkConnection, deadLetters: SinkDeadLetters, progress: ProgressStore,
        erasures: RecentErasures, monitor: Monitor
    ) {
        self.connection = connection
        self.deadLetters = deadLetters
        self.progress = progress
        self.erasures = erasures
        self.monitor = monitor
    }

    private var now: Duration { startedAt.duration(to: .now) }

    func load(_ deliveries: [Delivery]) {
        queue.load(
            deadLetterIDs.isEmpty
                ? deliveries : deliveries.filter { !deadLetterIDs.contains($0.id) })
        guard erasureFilter.batchesLeft > 0 else { return }
        erasureFilter.batchesLeft -= 1
        dropErased()
    }

    /// Call this once the feed position has advanced past the batch.
    func finishBatch() async throws {
        deadLetterIDs = []
        for delivery in queue.deliveredDeadLetters {
            try await deadLetters.store.remove(delivery.event.letterID)
        }
        queue.load([])
    }

    /// Opens the connection if necessary. If the target is down, no event is shown as blocking.
    func connect() async throws {
        do { try await connection.open() } catch {
            failedID = nil
            clearStall()
            throw error
        }
    }

    /// Keeps the connection alive between batches.
    func idle() async throws {
        do { try await connection.keepAlive() } catch {
            erasuresUncheckedSince = erasuresUncheckedSince ?? now
            throw error
        }
    }

    /// Extends the batch after `drain` has returned false.
    func append(_ deliveries: [Delivery], removals: Removals) {
        queue.drop(at: now) { removals.covers($0.event) }
        queue.append(deliveries)
    }

    /// Returns true when every delivery is confirmed or a dead letter, and false to ask for more
    /// deliveries. After an error, another call continues with the remaining ones.
    func drain() async throws -> Bool {
        do {
            while try await performStep() {
                try Task.checkCancellation()
                if queue.wantsMore { return false }
            }
            clearStall()
            return true
        } catch {
            reportStall()
            throw error
        }
    }

    /// Returns false if the batch is done.
    private func performStep() async throws -> Bool {
        await applySkipAndPause()
        switch queue.step(at: now) {
        case .done: return false
        case .storeLetter(let delivery, let reason):
            try await deadLetters.add(delivery, reason: reason)
            queue.didStoreLetter()
            deadLetterIDs.insert(delivery.id)
            // Storing many dead letters can take longer than the broker's heartbeat interval.
            try await connection.keepAlive()
        case .send where monitor.isPausedByOperator, .halted: try await wait(Self.pollInterval)
        case .wait(let delay): try await wait(min(delay, Self.pollInterval))
        case .send: try await send()
        }
        return true
    }

    private func applySkipAndPause() async {
        if let blocker, monitor.takeSkip() {
            queue.skip(blocker, at: now)
            clearStall()
        } else if reportedPauseReason != nil, !monitor.isPaused {
            queue.resume()
            await renewCredentials()
        }
        guard queue.pauseReason != reportedPauseReason else { return }
        reportedPauseReason = queue.pauseReason
        guard let reason = reportedPauseReason else { return monitor.endPause() }
        let quoted: KeyRedaction? = refusals.last { reason.hasSuffix($0.reason) }?.key
        monitor.pause(quoted?.applied(to: reason) ?? reason)
    }

    private func send() async throws {
        if blocker != nil, reportedPauseReason != nil { await renewCredentials() }
        try await connect()
        // A pause must not requeue dead letters that were since replayed, discarded or erased.
        if await !deadLetters.containsAll(queue.streakDeadLetters) {
            queue.forgetStreakDeadLetters()
        }
        if let since = erasuresUncheckedSince, now - since >= Self.erasureCheckInterval {
            erasuresUncheckedSince = nil
            if let removals = await erasures.latest() {
                erasureFilter = (removals, Self.erasureFilterBatches)
            }
            dropErased()
            guard case .send = queue.step(at: now) else { return }
        }
        let window = await connection.window
        let sent: [Delivery] = queue.beginSend(window)
        let (report, failure) = await connection.send(sent)
        rememberRefusals(in: report, of: sent)
        let isDeferred = report.outcomes.contains { if case .deferred = $0 { true } else { false } }
        if isDeferred, failure == nil { monitor.countFailure() }
        // The outcomes may belong to a transaction that was rolled back.
        let isRolledBack = failure != nil && connection.isCheckpointing
        queue.finishSend(
            isRolledBack ? SendReport(count: 0) : report, at: now, jitter: .random(in: 0...1))
        let isEventAtFault: Bool = failure.map { !$0.isTargetOutage } ?? isDeferred
        failedID = isEventAtFault ? queue.blocking?.id : nil
        let hasProgress = !isRolledBack && report.hasProgress
        if hasProgress {
            erasuresUncheckedSince = nil
            clearStall()
            // The target accepts events again, so report the sink as running. The exception is a
            // checkpointing sink that is recovering from an error: the commit may still fail.
            let hasRecovered = exchange(&isWaitShown, with: false) || !connection.isCheckpointing
            let hasMoreToSend = queue.blocking != nil && queue.pauseReason == nil
            if hasRecovered, hasMoreToSend {
                monitor.markRunning(connection.isCheckpointing ? .working : .advanced)
            }
        }
        let wasLastSendRefused = exchange(
            &followsRefusal, with: failure == nil && report.hasRefusal)
        guard let failure else { return }
        let isLockedByOtherBridge = failure is Standby
        if isRolledBack || isLockedByOtherBridge || Task.isCancelled { throw failure }
        guard hasProgress || wasLastSendRefused else { throw failure }
        // Some brokers disconnect after every refusal. Throwing would delay each reconnection, so a
        // misconfigured sink would take long to pause. Only a pause requeues the refused events: if
        // the target were repaired first, valid events would remain dead letters.
        Log.warning(monitor.name, "reconnecting: \(describe(failure))")
    }

    private func rememberRefusals(in report: SendReport, of sent: [Delivery]) {
        for (index, outcome) in zip(sent.indices, report.outcomes) {
            guard case .refused(let reason) = outcome else { continue }
            refusals.append((reason, KeyRedaction(sent[index].event)))
        }
        refusals.removeFirst(max(0, refusals.count - PageBatch.eventsMax))
    }

    private func wait(_ delay: Duration) async throws {
        reportStall()
        if let (reason, since) = queue.deferral, now - since >= Self.deferralGrace {
            monitor.markWaiting(reason)
            isWaitShown = true
        }
        try await connection.releaseLocks()
        try await connect()
        try await connection.keepAlive()
        await progress.saveIfDue()
        await deadLetters.maintain()
        try await Task.sleep(for: delay)
    }

    /// Closes the connection, so that the sink rereads the credentials. A checkpointing sink does
    /// not need this step, because wrong credentials already make such a sink reconnect.
    private func renewCredentials() async {
        if !connection.isCheckpointing { await connection.close() }
    }

    private func dropErased() {
        let removals = erasureFilter.removals
        if !removals.isEmpty { queue.drop(at: now) { removals.covers($0.event) } }
    }

    private func reportStall() {
        let isStuckOnEvent: Bool = queue.pauseReason != nil || queue.blocking?.id == failedID
        blocker = isStuckOnEvent ? queue.blocking : nil
        monitor.setBlocking(blocker?.event.id, subject: nil)
        erasuresUncheckedSince = erasuresUncheckedSince ?? now
    }

    private func clearStall() {
        if blocker.take() != nil { monitor.setBlocking(nil, subject: nil) }
    }
}
