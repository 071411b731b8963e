// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
import MeshReplication
import Testing

private let start = Instant(nanoseconds: 0)
/// Wraps a mutating call, which `#expect` cannot make directly.
private func value(_ result: Bool) -> Bool { result }
private let tuning = EngineTuning()
private let summary = SyncMessage([.summary([UInt8](repeating: 0, count: 16), .all)])

private func session(_ role: SyncSession.Role) -> SyncSession {
    SyncSession(role: role, salt: Salt([1]), mayShare: { _ in true })
}

private func outcome(
    _ reply: SyncMessage = SyncMessage(), isInSync: Bool = false, paused: Int = 0
) -> SyncSession.Outcome {
    var outcome = SyncSession.Outcome()
    outcome.reply = reply
    outcome.isInSync = isInSync
    outcome.pausedCount = paused
    return outcome
}

/// In an anti-entropy round, two peers exchange digests in *turns*, send what the other lacks, and
/// finish with `syncEnd`. These suites step each end's state machine alone, with made-up results
/// from the store.
@Suite struct `The initiator of anti-entropy` {
    private var initiator = SyncInitiator(now: start)
    private var random = SeededGenerator(seed: 1)

    /// Advances a round until it waits for the peer's `syncEnd`.
    private mutating func sendAll() {
        initiator.begin(now: start)
        #expect(
            initiator.compared(session(.initiator), outcome(), areAllEqual: false) == .wait)
        initiator.sentAll()
    }

    @Test mutating func `sends turns until both ends are equal, and then becomes idle`() {
        initiator.begin(now: start)
        let turn = initiator.compared(session(.initiator), outcome(summary), areAllEqual: false)
        #expect(turn == .send(summary))
        guard case .response = initiator.receiveResponse(now: start) else {
            Issue.record("expected the response to be accepted")
            return
        }
        let end = initiator.compared(
            session(.initiator), outcome(isInSync: true), areAllEqual: true)
        #expect(end == .idle)
        initiator.scheduleNext(tuning, &random, now: start)
        #expect(initiator.isIdle)
    }

    /// A round compares a limited range (*window*) of scopes, so many scopes take several rounds.
    @Test mutating func `begins the next window of scopes at once if the last was in sync`() {
        initiator.begin(now: start)
        let next = initiator.compared(
            session(.initiator), outcome(isInSync: true), areAllEqual: false)
        #expect(next == .begin)
        initiator.begin(now: start)
        #expect(initiator.roundsBegun == 2)
    }

    @Test mutating func `rejects an unsolicited response in every phase`() {
        func isUnsolicited() -> Bool {
            var copy = initiator
            if case .unsolicited = copy.receiveResponse(now: start) { return true }
            return false
        }
        #expect(isUnsolicited())
        initiator.begin(now: start)
        #expect(isUnsolicited())
        _ = initiator.compared(session(.initiator), outcome(), areAllEqual: false)
        #expect(isUnsolicited())
        initiator.sentAll()
        #expect(isUnsolicited())
    }

    @Test mutating func `accepts the peer's syncEnd once, and only after its own`() {
        #expect(!value(initiator.receiveEnd()))
        sendAll()
        #expect(value(initiator.receiveEnd()))
        #expect(!value(initiator.receiveEnd()))
    }

    @Test mutating func `repeats rounds while records arrive, up to a limit`() {
        var repeatCount = 0
        sendAll()
        initiator.receivedNewRecords()
        #expect(value(initiator.receiveEnd()))
        while initiator.ingestedAll(tuning) == .begin {
            repeatCount += 1
            sendAll()
            initiator.receivedNewRecords()
            #expect(value(initiator.receiveEnd()))
        }
        #expect(repeatCount == tuning.roundsMax - 1)
    }

    @Test
    mutating func `backs off up to a limit while rounds make no progress`() {
        var pauses: [Duration] = []
        var now = start
        for _ in 0..<12 {
            sendAll()
            #expect(value(initiator.receiveEnd()))
            #expect(initiator.ingestedAll(tuning) == .idle)
            initiator.scheduleNext(tuning, &random, now: now)
            let begin = now
            while !initiator.isDue(now: now) { now = now.advanced(by: .seconds(1)) }
            pauses.append(now.since(begin))
        }
        #expect(pauses[0] <= tuning.syncInterval * 3)
        #expect(pauses[4] > pauses[0] * 4)
        #expect(pauses.allSatisfy { $0 <= tuning.syncIntervalMax * 2 })
    }

    @Test mutating func `does not back off for minutes after seconds of failed rounds`() {
        for second in 0..<12 {
            sendAll()
            #expect(value(initiator.receiveEnd()))
            #expect(initiator.ingestedAll(tuning) == .idle)
            initiator.scheduleNext(tuning, &random, now: start.advanced(by: .seconds(second)))
        }
        #expect(initiator.isDue(now: start.advanced(by: .seconds(60))))
    }

    /// A log that the receiving side has paused still differs after a round, which is no failure.
    @Test mutating func `does not back off because of paused logs`() {
        let later = start.advanced(by: .seconds(3600))
        for _ in 0..<6 {
            initiator.begin(now: start)
            _ = initiator.compared(session(.initiator), outcome(paused: 1), areAllEqual: false)
            initiator.sentAll()
            #expect(value(initiator.receiveEnd()))
            #expect(initiator.ingestedAll(tuning) == .idle)
            initiator.scheduleNext(tuning, &random, now: later)
        }
        #expect(initiator.isDue(now: later.advanced(by: tuning.syncInterval * 2)))
    }

    @Test mutating func `abandons an unanswered turn, and recognises its late response`() {
        let late = start.advanced(by: .seconds(31))
        initiator.begin(now: start)
        #expect(!value(initiator.giveUp(after: .seconds(30), now: late)), "a read has no timeout")
        _ = initiator.compared(session(.initiator), outcome(summary), areAllEqual: false)
        #expect(value(initiator.giveUp(after: .seconds(30), now: late)))
        initiator.scheduleNext(tuning, &random, now: late)
        initiator.begin(now: late)
        _ = initiator.compared(session(.initiator), outcome(summary), areAllEqual: false)
        guard case .late = initiator.receiveResponse(now: late) else {
            Issue.record("the first response belongs to the abandoned round")
            return
        }
        guard case .response = initiator.receiveResponse(now: late) else {
            Issue.record("the second response belongs to the current round")
            return
        }
    }

    @Test mutating func `abandons a round without syncEnd, and recognises the late one`() {
        let late = start.advanced(by: .seconds(31))
        sendAll()
        #expect(value(initiator.giveUp(after: .seconds(30), now: late)))
        initiator.scheduleNext(tuning, &random, now: late)
        sendAll()
        #expect(!value(initiator.receiveEnd()), "this ends the abandoned round")
        #expect(value(initiator.receiveEnd()))
    }
}

@Suite struct `The responder of anti-entropy` {
    private var responder = SyncResponder()
    private let limits = EngineLimits()

    @Test mutating func `requires a summary as the first turn`() {
        guard case .refused(.syncBeforeSummary) = responder.receive(SyncMessage(), limits: limits)
        else {
            Issue.record("expected a refusal before the summary")
            return
        }
        guard case .begins = responder.receive(summary, limits: limits) else {
            Issue.record("expected the summary to begin a round")
            return
        }
    }

    @Test mutating func `queues turns up to a limit, and responds in order`() {
        _ = responder.receive(summary, limits: limits)
        for _ in 0..<limits.turnsWaiting {
            guard case .queued = responder.receive(SyncMessage(), limits: limits) else {
                Issue.record("expected the turn to be queued")
                return
            }
        }
        guard case .refused(.tooManySyncMessages) = responder.receive(SyncMessage(), limits: limits)
        else {
            Issue.record("expected a refusal at the limit")
            return
        }
        for _ in 0..<limits.turnsWaiting {
            guard case .continues = responder.responded(session(.responder), limits: limits) else {
                Issue.record("expected the next queued turn")
                return
            }
        }
        let last = responder.responded(nil, limits: limits)
        // No turn is queued any more, so the result is nil.
        #expect(last.map { _ in false } ?? true)
        #expect(responder.isIdle)
    }

    @Test mutating func `refuses a queued turn whose session has ended`() {
        _ = responder.receive(summary, limits: limits)
        _ = responder.receive(SyncMessage(), limits: limits)
        guard case .refused(.syncBeforeSummary)? = responder.responded(nil, limits: limits) else {
            Issue.record("the session had ended")
            return
        }
    }

    @Test mutating func `confirms each syncEnd, up to a limit`() {
        for _ in 0..<limits.turnsWaiting { #expect(value(responder.receiveEnd(limits: limits))) }
        #expect(!value(responder.receiveEnd(limits: limits)))
        // `sentAll` returns the number of `syncEnd` messages to confirm.
        #expect(responder.sentAll() == limits.turnsWaiting)
        #expect(responder.sentAll() == 0)
    }
}
