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
private let summary = SyncTurn([.summary([UInt8](repeating: 0, count: 16), .all)])

private func session(_ role: SyncSession.Role) -> SyncSession {
    SyncSession(role: role, salt: Salt([1]), mayShare: { _ in true })
}

private func outcome(
    _ reply: SyncTurn = SyncTurn(), isInStep: Bool = false, held: Int = 0
) -> SyncSession.Outcome {
    var outcome = SyncSession.Outcome()
    outcome.reply = reply
    outcome.isInStep = isInStep
    outcome.held = held
    return outcome
}

@Suite struct `The initiator of anti-entropy` {
    private var asking = SyncInitiator(now: start)
    private var entropy = SeededGenerator(seed: 1)

    /// Advances a round until it waits for the peer's `syncEnd`.
    private mutating func sendAll() {
        asking.begin(now: start)
        #expect(
            asking.compared(session(.initiator), outcome(), areAllEqual: false) == .wait)
        asking.sentAll()
    }

    @Test mutating func `sends turns until both ends are equal, and then becomes idle`() {
        asking.begin(now: start)
        let turn = asking.compared(session(.initiator), outcome(summary), areAllEqual: false)
        #expect(turn == .ask(summary))
        guard case .answer = asking.answered(now: start) else {
            Issue.record("expected the response to be accepted")
            return
        }
        let end = asking.compared(
            session(.initiator), outcome(isInStep: true), areAllEqual: true)
        #expect(end == .rest)
        asking.rest(tuning, &entropy, now: start)
        #expect(asking.isResting)
    }

    @Test mutating func `begins the next window of scopes at once after an equal one`() {
        asking.begin(now: start)
        let next = asking.compared(
            session(.initiator), outcome(isInStep: true), areAllEqual: false)
        #expect(next == .begin)
        asking.begin(now: start)
        #expect(asking.begun == 2)
    }

    @Test mutating func `rejects an unsolicited response in every phase`() {
        func isUnasked() -> Bool {
            var copy = asking
            if case .unasked = copy.answered(now: start) { return true }
            return false
        }
        #expect(isUnasked())
        asking.begin(now: start)
        #expect(isUnasked())
        _ = asking.compared(session(.initiator), outcome(), areAllEqual: false)
        #expect(isUnasked())
        asking.sentAll()
        #expect(isUnasked())
    }

    @Test mutating func `accepts the peer's syncEnd once, and only after its own`() {
        #expect(!value(asking.heardEnd()))
        sendAll()
        #expect(value(asking.heardEnd()))
        #expect(!value(asking.heardEnd()))
    }

    @Test mutating func `repeats rounds while records arrive, up to a limit`() {
        var rounds = 0
        sendAll()
        asking.moved()
        #expect(value(asking.heardEnd()))
        while asking.judged(tuning) == .begin {
            rounds += 1
            sendAll()
            asking.moved()
            #expect(value(asking.heardEnd()))
        }
        #expect(rounds == tuning.roundsMax - 1)
    }

    @Test
    mutating func `backs off up to a limit while rounds make no progress`() {
        var pauses: [Duration] = []
        var now = start
        for _ in 0..<12 {
            sendAll()
            #expect(value(asking.heardEnd()))
            #expect(asking.judged(tuning) == .rest)
            asking.rest(tuning, &entropy, now: now)
            let begin = now
            while !asking.isDue(now: now) { now = now.advanced(by: .seconds(1)) }
            pauses.append(now.since(begin))
        }
        #expect(pauses[0] <= tuning.syncInterval * 3)
        #expect(pauses[4] > pauses[0] * 4)
        #expect(pauses.allSatisfy { $0 <= tuning.syncIntervalMax * 2 })
    }

    @Test mutating func `does not back off for minutes after seconds of failed rounds`() {
        for second in 0..<12 {
            sendAll()
            #expect(value(asking.heardEnd()))
            #expect(asking.judged(tuning) == .rest)
            asking.rest(tuning, &entropy, now: start.advanced(by: .seconds(second)))
        }
        #expect(asking.isDue(now: start.advanced(by: .seconds(60))))
    }

    @Test mutating func `does not back off because of paused logs`() {
        let later = start.advanced(by: .seconds(3600))
        for _ in 0..<6 {
            asking.begin(now: start)
            _ = asking.compared(session(.initiator), outcome(held: 1), areAllEqual: false)
            asking.sentAll()
            #expect(value(asking.heardEnd()))
            #expect(asking.judged(tuning) == .rest)
            asking.rest(tuning, &entropy, now: later)
        }
        #expect(asking.isDue(now: later.advanced(by: tuning.syncInterval * 2)))
    }

    @Test mutating func `abandons an unanswered turn, and recognises its late response`() {
        let late = start.advanced(by: .seconds(31))
        asking.begin(now: start)
        #expect(!value(asking.giveUp(after: .seconds(30), now: late)), "a read has no timeout")
        _ = asking.compared(session(.initiator), outcome(summary), areAllEqual: false)
        #expect(value(asking.giveUp(after: .seconds(30), now: late)))
        asking.rest(tuning, &entropy, now: late)
        asking.begin(now: late)
        _ = asking.compared(session(.initiator), outcome(summary), areAllEqual: false)
        guard case .late = asking.answered(now: late) else {
            Issue.record("the first response belongs to the abandoned round")
            return
        }
        guard case .answer = asking.answered(now: late) else {
            Issue.record("the second response belongs to the current round")
            return
        }
    }

    @Test mutating func `abandons a round without syncEnd, and recognises the late one`() {
        let late = start.advanced(by: .seconds(31))
        sendAll()
        #expect(value(asking.giveUp(after: .seconds(30), now: late)))
        asking.rest(tuning, &entropy, now: late)
        sendAll()
        #expect(!value(asking.heardEnd()), "this ends the abandoned round")
        #expect(value(asking.heardEnd()))
    }
}

@Suite struct `The responder of anti-entropy` {
    private var answering = SyncResponder()
    private let limits = EngineLimits()

    @Test mutating func `requires a summary as the first turn`() {
        guard case .refused(.turnTooEarly) = answering.receive(SyncTurn(), limits: limits) else {
            Issue.record("expected a refusal before the summary")
            return
        }
        guard case .begins = answering.receive(summary, limits: limits) else {
            Issue.record("expected the summary to begin a round")
            return
        }
    }

    @Test mutating func `queues turns up to a limit, and responds in order`() {
        _ = answering.receive(summary, limits: limits)
        for _ in 0..<limits.turnsWaiting {
            guard case .waits = answering.receive(SyncTurn(), limits: limits) else {
                Issue.record("expected the turn to be queued")
                return
            }
        }
        guard case .refused(.turnsTooMany) = answering.receive(SyncTurn(), limits: limits) else {
            Issue.record("expected a refusal at the limit")
            return
        }
        for _ in 0..<limits.turnsWaiting {
            guard case .goesOn = answering.answered(session(.responder), limits: limits) else {
                Issue.record("expected the next queued turn")
                return
            }
        }
        let last = answering.answered(nil, limits: limits)
        #expect(last.map { _ in false } ?? true)
        #expect(answering.isResting)
    }

    @Test mutating func `refuses a queued turn whose session has ended`() {
        _ = answering.receive(summary, limits: limits)
        _ = answering.receive(SyncTurn(), limits: limits)
        guard case .refused(.turnTooEarly)? = answering.answered(nil, limits: limits) else {
            Issue.record("the session had ended")
            return
        }
    }

    @Test mutating func `confirms each syncEnd, up to a limit`() {
        for _ in 0..<limits.turnsWaiting { #expect(value(answering.heardEnd(limits: limits))) }
        #expect(!value(answering.heardEnd(limits: limits)))
        #expect(answering.sentAll() == limits.turnsWaiting)
        #expect(answering.sentAll() == 0)
    }
}
