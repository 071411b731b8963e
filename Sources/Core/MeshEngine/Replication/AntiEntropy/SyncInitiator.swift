// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The state machine for anti-entropy on a link that this server has dialled.
///
/// In a round, the initiator sends messages with digests until it knows the differences. Both ends
/// then send what the other lacks, followed by `syncEnd`. The round ends when the store has
/// ingested it all. Rounds follow each other at once for as long as they transfer anything.
struct SyncInitiator {
    private enum Phase {
        /// The next periodic round begins at `until`.
        case idle(until: Instant)
        /// The store is computing this end's next message.
        case reading
        case awaitingResponse(SyncSession)
        /// The differences are known, and this end is sending what the peer lacks.
        case sending
        /// This end has sent `syncEnd`, and the peer is still sending.
        case awaitingEnd
        /// The peer has sent everything, but the store has not processed all of it.
        case ingesting
    }

    enum Next: Equatable {
        /// Wait for the peer, the store or this end's streams.
        case wait
        /// Begin another round at once.
        case begin
        case send(SyncMessage)
        /// The round is over. The caller must call `scheduleNext`, which makes the phase idle.
        case idle
    }

    enum Arrival {
        case response(to: SyncSession)
        /// The response belongs to an abandoned round.
        case late
        case unsolicited
    }

    private var phase: Phase
    /// How many rounds have run back to back without finding both ends in sync.
    private var consecutiveRounds = 0
    /// Since when rounds have failed to bring both ends in sync; nil while they succeed.
    private var failingSince: Instant?
    private var hasTransferred = false
    /// Whether this round skipped a log because the end that lacks it has paused its transfer.
    private var hasPausedLogs = false
    /// The responses and `syncEnd` messages still due for abandoned rounds. Counting them is
    /// enough, because the peer responds to each message once and in order.
    private var abandoned = (responses: 0, ends: 0)
    private var lastProgress: Instant
    private(set) var roundsBegun = 0

    init(now: Instant) {
        phase = .idle(until: now)
        lastProgress = now
    }

    var isIdle: Bool { if case .idle = phase { true } else { false } }

    var isSending: Bool { if case .sending = phase { true } else { false } }

    func isDue(now: Instant) -> Bool {
        if case .idle(let until) = phase { until <= now } else { false }
    }

    mutating func begin(now: Instant) {
        precondition(isIdle, "a round is already in progress")
        phase = .reading
        roundsBegun += 1
        hasTransferred = false
        hasPausedLogs = false
        lastProgress = now
    }

    /// Restarts the timeout, because the peer has sent data or credit.
    mutating func progressed(now: Instant) { lastProgress = now }

    mutating func receivedNewRecords() { hasTransferred = true }

    mutating func receiveResponse(now: Instant) -> Arrival {
        if abandoned.responses > 0 {
            abandoned.responses -= 1
            return .late
        }
        guard case .awaitingResponse(let session) = phase else { return .unsolicited }
        phase = .reading
        lastProgress = now
        return .response(to: session)
    }

    /// Takes the store's result for a message.
    ///
    /// - Parameter areAllEqual: whether all scopes have now been found equal. One round compares
    ///   only a subset of the scopes.
    mutating func compared(
        _ session: SyncSession, _ outcome: SyncSession.Outcome, areAllEqual: Bool
    ) -> Next {
        precondition(isReading, "no turn was being computed")
        if !outcome.streams.isEmpty { hasTransferred = true }
        if outcome.pausedCount > 0 { hasPausedLogs = true }
        if outcome.isInSync {
            consecutiveRounds = 0
            failingSince = nil
            // The other subsets follow at once.
            return areAllEqual ? .idle : continueWithNewRound()
        }
        guard !outcome.reply.parts.isEmpty else {
            phase = .sending
            return .wait
        }
        phase = .awaitingResponse(session)
        return .send(outcome.reply)
    }

    /// Call this if the store could not read the digests for a message.
    mutating func failed() -> Next {
        precondition(isReading, "no turn was being computed")
        return .idle
    }

    mutating func sentAll() {
        precondition(isSending, "the round was not sending")
        phase = .awaitingEnd
    }

    /// Takes the peer's `syncEnd`, and returns whether it belongs to the current round.
    mutating func receiveEnd() -> Bool {
        if abandoned.ends > 0 {
            abandoned.ends -= 1
            return false
        }
        guard case .awaitingEnd = phase else { return false }
        phase = .ingesting
        return true
    }

    /// Call this when the store has processed everything that the peer has sent.
    mutating func ingestedAll(_ tuning: EngineTuning) -> Next {
        guard case .ingesting = phase else { return .wait }
        consecutiveRounds += 1
        if hasTransferred, consecutiveRounds < tuning.roundsMax { return continueWithNewRound() }
        consecutiveRounds = 0
        // Paused logs have their own back-off, and must not delay the rounds for other logs.
        failingSince = hasPausedLogs ? nil : (failingSince ?? lastProgress)
        return .idle
    }

    /// Abandons the round if the peer has been silent for too long, and returns whether it did.
    mutating func giveUp(after silence: Duration, now: Instant) -> Bool {
        guard now.since(lastProgress) > silence else { return false }
        switch phase {
        case .awaitingResponse: abandoned.responses += 1
        case .awaitingEnd: abandoned.ends += 1
        case .idle, .reading, .sending, .ingesting: return false
        }
        consecutiveRounds = 0
        failingSince = failingSince ?? lastProgress
        return true
    }

    /// Schedules the next round. The interval grows by the time for which rounds have been failing.
    ///
    /// A count of failures would back off too far: a disk that is full for seconds causes dozens.
    mutating func scheduleNext(
        _ tuning: EngineTuning, _ random: inout SeededGenerator, now: Instant
    ) {
        let failingFor = now.since(failingSince ?? now)
        let pause = min(tuning.syncInterval + failingFor, tuning.syncIntervalMax)
        phase = .idle(until: now.advanced(by: random.jittered(pause, by: 0.3)))
    }

    private var isReading: Bool { if case .reading = phase { true } else { false } }

    private mutating func continueWithNewRound() -> Next {
        phase = .idle(until: lastProgress)
        return .begin
    }
}
