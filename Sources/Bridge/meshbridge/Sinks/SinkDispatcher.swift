// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Performs the I/O for a `DeliveryQueue`: it sends events to a target such as a broker, stores the
/// refused ones as dead letters, waits, and applies operators' requests.
///
/// A long *streak* of consecutive refusals suggests that the target is at fault, so the queue then
/// takes back those dead letters and *pauses*. While sending is stalled, an operator may erase
/// records whose events are buffered here. Those events are dropped when sending resumes.
///
/// A *checkpointing* sink commits its feed position to the target together with the events.
actor SinkDispatcher {
    private static let pollInterval = Duration.milliseconds(250)
    /// Shorter back-pressure is normal, and the status does not show it.
    private static let deferralGrace = Duration.seconds(1)
    private static let erasureCheckInterval = Duration.seconds(1)
    /// How many batches to check for erased records after a stall: more than can be buffered.
    private static let erasureFilterBatches = ReadAhead.batchesMax + 32

    private let connection: SinkConnection
    private let deadLetters: SinkDeadLetters
    private let progress: ProgressStore
    private let monitor: Monitor
    private let erasures: RecentErasures
    private let startedAt = ContinuousClock.now
    private var queue = DeliveryQueue()
    private var announcedPause: String?
    /// The batch's deliveries that became dead letters. They are skipped if the batch is repeated.
    private var deadLetterIDs: Set<String> = []
    /// The event that the status names as blocking.
    private var blocker: Delivery?
    /// The id of the delivery at which the last send failed although the target was reachable.
    private var failedID: String?
    /// The latest refusals, kept to redact the record key when the reason for a pause quotes one.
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
        await applyRequests()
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

    private func applyRequests() async {
        if let blocker, monitor.takeSkip() {
            queue.skip(blocker, at: now)
            clearStall()
        } else if announcedPause != nil, !monitor.isPaused {
            queue.resume()
            await renewCredentials()
        }
        guard queue.pauseReason != announcedPause else { return }
        announcedPause = queue.pauseReason
        guard let reason = announcedPause else { return monitor.endPause() }
        let quoted: KeyRedaction? = refusals.last { reason.hasSuffix($0.reason) }?.key
        monitor.pause(quoted?.applied(to: reason) ?? reason)
    }

    private func send() async throws {
        if blocker != nil, announcedPause != nil { await renewCredentials() }
        try await connect()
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
        let hasFailed: Bool = failure.map { !$0.isTargetOutage } ?? isDeferred
        failedID = hasFailed ? queue.blocking?.id : nil
        let hasProgress = !isRolledBack && report.hasProgress
        if hasProgress {
            erasuresUncheckedSince = nil
            clearStall()
            // Show the sink as running again. If a checkpointing sink had failed, that is
            // premature, because it may fail again before it commits the batch.
            if exchange(&isWaitShown, with: false) || !connection.isCheckpointing,
                queue.blocking != nil, queue.pauseReason == nil
            {
                monitor.markRunning()
            }
        }
        let wasLastSendRefused = exchange(
            &followsRefusal, with: failure == nil && report.hasRefusal)
        guard let failure else { return }
        guard hasProgress || wasLastSendRefused, !isRolledBack, !(failure is Standby),
            !Task.isCancelled
        else { throw failure }
        // Some brokers disconnect after each refusal. Return, so as to reconnect without back-off.
        // If the sink is misconfigured, the streak must quickly grow long enough to pause the
        // queue. Should it end before that, its events would remain dead letters.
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

    /// Closes the sink so that it rereads its secrets. A checkpointing sink stays open, because
    /// wrong secrets would make its connection fail and reopen anyway.
    private func renewCredentials() async {
        if !connection.isCheckpointing { await connection.close() }
    }

    private func dropErased() {
        let removals = erasureFilter.removals
        if !removals.isEmpty { queue.drop(at: now) { removals.covers($0.event) } }
    }

    private func reportStall() {
        blocker = queue.pauseReason != nil || queue.blocking?.id == failedID ? queue.blocking : nil
        monitor.setBlocking(blocker?.event.id, subject: nil)
        erasuresUncheckedSince = erasuresUncheckedSince ?? now
    }

    private func clearStall() {
        if blocker.take() != nil { monitor.setBlocking(nil, subject: nil) }
    }
}
