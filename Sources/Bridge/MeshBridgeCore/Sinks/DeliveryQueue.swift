// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// Decides what a sink sends and when, until each delivery is confirmed or a dead letter.
///
/// A refused delivery is a *suspect* until a later confirmation shows that the target works, or
/// the batch ends. If too many are refused in a row, they return to the queue, which pauses and
/// offers them again at long intervals. Times are readings of a monotonic clock.
package struct DeliveryQueue: Sendable {
    /// A probe of a paused queue makes no further call after this many refusals.
    private static let probeLengthMax = 8 * RefusalRun.limit

    package enum Step: Sendable {
        /// Call `beginSend`, the sink, and `finishSend`.
        case send
        /// Store a dead letter, and then call `finishFiling`.
        case file(Delivery, reason: String)
        case wait(Duration)
        /// Only `resume` ends this.
        case halted
        /// The progress may pass the batch.
        case done
    }

    /// Why the queue has paused itself.
    package private(set) var pauseReason: String?
    /// The target's last reason to defer, and since when it has confirmed nothing.
    package private(set) var deferral: (reason: String, since: Duration)?
    /// The dead letters of the current run of refusals. A pause takes them back.
    package private(set) var recallable: [Delivery] = []
    /// Dead letters that the target has confirmed. Remove them once the batch is committed.
    package private(set) var redeemed: [Delivery] = []

    private var batch = HeldBatch([])
    private var inFlight: [Int] = []
    private var suspects: [(index: Int, reason: String)] = []
    private var filings: ArraySlice<(delivery: Delivery, reason: String)> = []
    /// The ids of the held deliveries that are also dead letters.
    private var recalled: Set<String> = []
    private var pace = SendPace()
    private var run = RefusalRun()
    private var notBefore = Duration.zero
    private var isHalted = false
    /// How many refusals end the next probe. It grows, to get past events that really are bad.
    private var probeLength = RefusalRun.limit
    /// How many refusals a resume accepts as dead letters, and how many of those remain.
    private var waiver = (size: 0, left: 0)

    package init() {}

    /// The delivery that all others wait for.
    package var blocking: Delivery? { batch.pending.first.map { batch.deliveries[$0] } }
    private var held: [Delivery] { batch[batch.pending] }

    /// Replaces the batch. If the last one was not done, the feed must repeat its events.
    package mutating func load(_ deliveries: [Delivery]) {
        if !suspects.isEmpty, pauseReason == nil { endRun() }
        (batch, suspects, filings, recalled, redeemed) = (HeldBatch(deliveries), [], [], [], [])
    }

    /// Whether a probe could use later events, whose confirmation would end the pause.
    package var wantsMore: Bool {
        pauseReason != nil && !isHalted && suspects.isEmpty
            && batch.pending.count < Self.probeLengthMax
    }

    /// Extends the batch. Call this only while `wantsMore` is true.
    package mutating func append(_ deliveries: [Delivery]) { batch = HeldBatch(held + deliveries) }

    package func step(at now: Duration) -> Step {
        if let (delivery, reason) = filings.first { return .file(delivery, reason: reason) }
        if batch.pending.isEmpty { return .done }
        if isHalted { return .halted }
        return now < notBefore ? .wait(notBefore - now) : .send
    }

    package mutating func finishFiling() { filings.removeFirst() }

    package mutating func beginSend(_ window: SendWindow) -> [Delivery] {
        inFlight = batch.take(window, limit: pace.limit)
        return batch[inFlight]
    }

    /// Records the outcomes of a call, also of one that failed.
    ///
    /// - Parameter jitter: a random number from 0 to 1.
    package mutating func finishSend(_ report: SendReport, at now: Duration, jitter: Double) {
        let sent = exchange(&inFlight, with: [])
        if recalled.isEmpty, report.outcomes.count == sent.count, report.isAllConfirmed {
            noteConfirmation()
            return pace.speedUp(after: sent.count)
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
        batch.putBack(undecided)
        // A call without any response outdates the target's last reason.
        if report.outcomes.allSatisfy({ $0 == nil }) { deferral = nil }
        if retryAfter != nil || undecided.count == sent.count {
            let delay = pace.slowDown(
                confirmed: confirmed, retryAfter: retryAfter ?? .zero, jitter: jitter)
            notBefore = now + delay
        } else if undecided.isEmpty {
            pace.speedUp(after: sent.count)
        } else {
            pace.narrow(to: sent.count - undecided.count)
        }
        judgeSuspects(at: now)
        if let haltReason { (isHalted, pauseReason) = (true, haltReason) }
    }

    /// Ends a pause. The deliveries that caused it become dead letters if they are refused again.
    package mutating func resume() {
        if run.isTooLong {
            waiver.left = waiver.size
            waiver.size = min(2 * waiver.size, PageBatch.eventsMax)
            run.reset()
        }
        (pauseReason, isHalted, notBefore) = (nil, false, .zero)
    }

    /// Makes a held delivery a dead letter, and ends a pause.
    package mutating func skip(_ delivery: Delivery, at now: Duration) {
        guard held.contains(where: { $0.id == delivery.id }) else { return }
        batch.remove { $0.id == delivery.id }
        let cause = (pauseReason ?? deferral?.reason).map { ": \($0)" } ?? ""
        filings.append((delivery, reason: "skipped by an operator" + cause))
        (deferral, pauseReason, isHalted, notBefore) = (nil, nil, false, .zero)
        endRun()
        judgeSuspects(at: now)
    }

    /// Forgets deliveries that must be neither sent nor stored, such as erased ones.
    package mutating func drop(at now: Duration, where isDropped: (Delivery) -> Bool) {
        batch.remove(where: isDropped)
        suspects.removeAll { [batch] in isDropped(batch.deliveries[$0.index]) }
        recallable.removeAll(where: isDropped)
        judgeSuspects(at: now)
        if batch.pending.isEmpty, !isHalted { pauseReason = nil }
    }

    /// Call this when dead letters were replayed, discarded or erased.
    package mutating func forgetLetters() { recallable = [] }

    private mutating func confirm(_ delivery: Delivery) {
        if !recalled.isEmpty, recalled.remove(delivery.id) != nil {
            redeemed.append(delivery)
        }
        noteConfirmation()
    }

    private mutating func noteConfirmation() {
        fileSuspects()
        endRun()
        (pauseReason, deferral, waiver) = (nil, nil, (0, 0))
    }

    private mutating func endRun() {
        run.reset()
        (recallable, probeLength) = ([], RefusalRun.limit)
    }

    private mutating func refuse(_ index: Int, reason: String) {
        deferral = nil
        if waiver.left > 0 {
            waiver.left -= 1
            fileSuspects()
            filings.append((batch.deliveries[index], reason: reason))
        } else {
            suspects.append((index, reason))
            // A new sink receives all past erasures in a row, and its target may not know them.
            if batch.deliveries[index].event.type != .erasure { run.recordRefusal() }
        }
    }

    private mutating func judgeSuspects(at now: Duration) {
        guard let reason = suspects.last?.reason else { return }
        if run.isTooLong {
            let isProbing = pauseReason != nil && suspects.count < probeLength
            if !isProbing || batch.pending.isEmpty { pause(reason, at: now) }
        } else if batch.pending.isEmpty {
            recallable += suspects.map { batch.deliveries[$0.index] }.filter {
                $0.event.type == .change
            }
            fileSuspects()
        }
    }

    private mutating func fileSuspects() {
        for (index, reason) in exchange(&suspects, with: []) {
            filings.append((batch.deliveries[index], reason: reason))
        }
    }

    private mutating func pause(_ reason: String, at now: Duration) {
        waiver.size = max(waiver.size, recallable.count + suspects.count)
        recalled.formUnion(recallable.map(\.id))
        batch.putBack(suspects.map(\.index))
        batch = HeldBatch(recallable + held)
        (suspects, recallable) = ([], [])
        probeLength = min(2 * probeLength, Self.probeLengthMax)
        pace.narrow(to: 1)
        notBefore = max(notBefore, now + run.nextProbeDelay())
        if !isHalted {
            pauseReason = "\(RefusalRun.limit) or more events in a row were refused: \(reason)"
        }
    }
}
