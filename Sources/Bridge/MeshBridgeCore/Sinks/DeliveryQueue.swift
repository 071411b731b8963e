// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// Decides what a sink sends and when. A delivery leaves the queue when the target confirms the
/// delivery, or when the delivery is set aside as a dead letter. All times are monotonic.
///
/// Suppose that the target refuses event A. Either A is invalid or the target is broken, so A waits
/// in `suspects`. If the target then confirms event B, or the batch ends, A becomes a dead letter.
///
/// After too many refusals in a row (`streak`), the queue assumes that the target is broken. The
/// queue then requeues the refused events and pauses. Like a circuit breaker, a paused queue probes
/// the target by resending the events at long intervals.
package struct DeliveryQueue: Sendable {
    private static let probeLengthMax = 8 * RefusalStreak.limit

    package enum Step: Sendable {
        /// Call `beginSend`, the sink, and `finishSend`.
        case send
        /// Store a dead letter, and then call `didStoreLetter`.
        case storeLetter(Delivery, reason: String)
        case wait(Duration)
        /// Send nothing until `resume` is called.
        case halted
        /// The batch is finished, and the feed position may advance past it.
        case done
    }

    package private(set) var pauseReason: String?
    /// Why the target last asked for a retry, and when the retries began.
    package private(set) var deferral: (reason: String, since: Duration)?
    /// The dead letters created during the current streak. `pause` requeues these deliveries.
    package private(set) var streakDeadLetters: [Delivery] = []
    /// Dead letters that were delivered after all. The caller deletes them after the commit.
    package private(set) var deliveredDeadLetters: [Delivery] = []

    private var batch = PendingBatch([])
    private var inFlight: [Int] = []
    private var suspects: [(index: Int, reason: String)] = []
    private var unstoredLetters: ArraySlice<(delivery: Delivery, reason: String)> = []
    /// The ids of the queued deliveries that are also stored as dead letters.
    private var requeuedIDs: Set<String> = []
    private var pacer = SendPacer()
    private var streak = RefusalStreak()
    private var notBefore = Duration.zero
    private var isHalted = false
    /// A probe gives up after this many refusals. The queue may begin with many invalid events, so
    /// `pause` doubles the number to let the next probe reach a valid event.
    private var probeLength = RefusalStreak.limit
    /// Keeps the same events from pausing the queue again after `resume`. The next `left` refusals
    /// become dead letters without counting towards a streak. `resume` sets `left` to `size`.
    private var refusalBudget = (size: 0, left: 0)

    package init() {}

    /// The delivery that all others wait for.
    package var blocking: Delivery? { batch.pending.first.map { batch.deliveries[$0] } }
    private var pending: [Delivery] { batch[batch.pending] }

    /// Replaces the batch. The feed must repeat the events of an unfinished batch.
    package mutating func load(_ deliveries: [Delivery]) {
        if !suspects.isEmpty, pauseReason == nil { endStreak() }
        batch = PendingBatch(deliveries)
        (suspects, unstoredLetters, requeuedIDs, deliveredDeadLetters) = ([], [], [], [])
    }

    /// Whether a paused queue needs more events to probe with. Any confirmation ends the pause.
    package var wantsMore: Bool {
        pauseReason != nil && !isHalted && suspects.isEmpty
            && batch.pending.count < Self.probeLengthMax
    }

    /// Extends the batch. Call this only while `wantsMore` is true.
    package mutating func append(_ deliveries: [Delivery]) {
        batch = PendingBatch(pending + deliveries)
    }

    package func step(at now: Duration) -> Step {
        if let (delivery, reason) = unstoredLetters.first {
            return .storeLetter(delivery, reason: reason)
        }
        if batch.pending.isEmpty { return .done }
        if isHalted { return .halted }
        return now < notBefore ? .wait(notBefore - now) : .send
    }

    package mutating func didStoreLetter() { unstoredLetters.removeFirst() }

    package mutating func beginSend(_ window: SendWindow) -> [Delivery] {
        inFlight = batch.take(window, limit: pacer.limit)
        return batch[inFlight]
    }

    /// Records the outcomes of a send, even a failed one. `jitter` is a random number from 0 to 1.
    package mutating func finishSend(_ report: SendReport, at now: Duration, jitter: Double) {
        let sent = exchange(&inFlight, with: [])
        if requeuedIDs.isEmpty, report.outcomes.count == sent.count, report.isAllConfirmed {
            noteConfirmation()
            return pacer.speedUp(after: sent.count)
        }
        var (undecided, confirmed) = ([Int](), 0)
        var (retryAfter, haltReason): (Duration?, String?)
        for (position, index) in sent.enumerated() {
            switch position < report.outcomes.count ? report.outcomes[position] : nil {
            case .confirmed:
                confirm(batch.deliveries[index])
                confirmed += 1
                continue
            case .refused(let reason):
                refuse(index, reason: reason)
                continue
            case .deferred(let reason, let delay):
                deferral = (reason, deferral?.since ?? now)
                retryAfter = max(retryAfter ?? .zero, delay ?? .zero)
            case .halted(let reason): haltReason = reason
            case nil: break
            }
            undecided.append(index)
        }
        batch.requeue(undecided)
        // If nothing got a response, the earlier reason for the deferral is out of date.
        if report.outcomes.allSatisfy({ $0 == nil }) { deferral = nil }
        if retryAfter != nil || undecided.count == sent.count {
            let delay = pacer.slowDown(
                confirmed: confirmed, retryAfter: retryAfter ?? .zero, jitter: jitter)
            notBefore = now + delay
        } else if undecided.isEmpty {
            pacer.speedUp(after: sent.count)
        } else {
            pacer.narrow(to: sent.count - undecided.count)
        }
        resolveSuspects(at: now)
        if let haltReason { (isHalted, pauseReason) = (true, haltReason) }
    }

    /// Ends a pause. If the target refuses the requeued deliveries again, they become dead letters.
    package mutating func resume() {
        if streak.isTooLong {
            refusalBudget.left = refusalBudget.size
            refusalBudget.size = min(2 * refusalBudget.size, PageBatch.eventsMax)
            streak.reset()
        }
        (pauseReason, isHalted, notBefore) = (nil, false, .zero)
    }

    /// Makes a pending delivery a dead letter, and ends a pause.
    package mutating func skip(_ delivery: Delivery, at now: Duration) {
        guard pending.contains(where: { $0.id == delivery.id }) else { return }
        batch.remove { $0.id == delivery.id }
        let cause = (pauseReason ?? deferral?.reason).map { ": \($0)" } ?? ""
        unstoredLetters.append((delivery, reason: "skipped by an operator" + cause))
        (deferral, pauseReason, isHalted, notBefore) = (nil, nil, false, .zero)
        endStreak()
        resolveSuspects(at: now)
    }

    /// Forgets deliveries that must be neither sent nor stored, such as erased ones.
    package mutating func drop(at now: Duration, where isDropped: (Delivery) -> Bool) {
        batch.remove(where: isDropped)
        suspects.removeAll { [batch] in isDropped(batch.deliveries[$0.index]) }
        streakDeadLetters.removeAll(where: isDropped)
        resolveSuspects(at: now)
        if batch.pending.isEmpty, !isHalted { pauseReason = nil }
    }

    /// Call this when dead letters were replayed, discarded or erased.
    package mutating func forgetStreakDeadLetters() { streakDeadLetters = [] }

    private mutating func confirm(_ delivery: Delivery) {
        if !requeuedIDs.isEmpty, requeuedIDs.remove(delivery.id) != nil {
            deliveredDeadLetters.append(delivery)
        }
        noteConfirmation()
    }

    private mutating func noteConfirmation() {
        deadLetterSuspects()
        endStreak()
        (pauseReason, deferral, refusalBudget) = (nil, nil, (0, 0))
    }

    private mutating func endStreak() {
        streak.reset()
        (streakDeadLetters, probeLength) = ([], RefusalStreak.limit)
    }

    private mutating func refuse(_ index: Int, reason: String) {
        deferral = nil
        if refusalBudget.left > 0 {
            refusalBudget.left -= 1
            deadLetterSuspects()
            unstoredLetters.append((batch.deliveries[index], reason: reason))
        } else {
            suspects.append((index, reason))
            // A new sink receives all past erasures in a row. A healthy target may not support
            // erasures, so a refused erasure does not count towards the streak.
            if batch.deliveries[index].event.type != .erasure { streak.recordRefusal() }
        }
    }

    private mutating func resolveSuspects(at now: Duration) {
        guard let reason = suspects.last?.reason else { return }
        if streak.isTooLong {
            let isProbing = pauseReason != nil && suspects.count < probeLength
            if !isProbing || batch.pending.isEmpty { pause(reason, at: now) }
        } else if batch.pending.isEmpty {
            streakDeadLetters += suspects.map { batch.deliveries[$0.index] }.filter {
                $0.event.type == .change
            }
            deadLetterSuspects()
        }
    }

    private mutating func deadLetterSuspects() {
        for (index, reason) in exchange(&suspects, with: []) {
            unstoredLetters.append((batch.deliveries[index], reason: reason))
        }
    }

    private mutating func pause(_ reason: String, at now: Duration) {
        refusalBudget.size = max(refusalBudget.size, streakDeadLetters.count + suspects.count)
        requeuedIDs.formUnion(streakDeadLetters.map(\.id))
        batch.requeue(suspects.map(\.index))
        batch = PendingBatch(streakDeadLetters + pending)
        (suspects, streakDeadLetters) = ([], [])
        probeLength = min(2 * probeLength, Self.probeLengthMax)
        pacer.narrow(to: 1)
        notBefore = max(notBefore, now + streak.nextProbeDelay())
        if !isHalted {
            pauseReason = "\(RefusalStreak.limit) or more events in a row were refused: \(reason)"
        }
    }
}
