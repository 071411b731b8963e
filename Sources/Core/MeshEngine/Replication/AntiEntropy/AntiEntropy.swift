// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Runs the rounds that find what either end of a link lacks. This is how a network partition
/// heals: the first round begins as soon as a link is up.
///
/// The end that dialled is the initiator, and the other can only request a round. In a round:
///
/// 1. The ends exchange hashes, which narrow a summary of all shared scopes down to the logs that
///    differ. That needs the disk, so the store computes each message (`StoreRequest.computeSync`).
/// 2. Each end streams the commits that the other lacks, and then sends `syncEnd`.
/// 3. Once the initiator has stored what it received, it begins another round if this one moved
///    anything. Otherwise it waits for the next interval.
///
/// A summary is a hash, so equal summaries prove that both ends are in sync. It covers a limited
/// number of scopes, so with many scopes the proof takes `subsetCount` equal rounds in a row.
struct AntiEntropy {
    /// What the caller has to do next on a link.
    enum Action: Equatable {
        /// Call `begin`, unless the link is about to be closed.
        case initiate
        /// Call `begin` with the initiator's first message.
        case respond(to: SyncMessage)
        /// Call `schedule`.
        case idle
    }

    enum Finding: Equatable {
        case inSync
        case differs
        case undecided
    }

    private struct State {
        /// Exactly one of the two roles is set.
        var initiator: SyncInitiator?
        var responder: SyncResponder?
        var roundRequest: RoundRequest = RoundRequest()
        var equalRounds: EqualRounds = EqualRounds()
        var pushed: PushedRanges = PushedRanges()
        /// Set by `invalidateRound`: the current round cannot prove that both ends are in sync.
        var isRoundStale: Bool = false
        var hasBegunRound: Bool = false
        /// When the initiator's last round ended; nil unless it found both ends in sync.
        var inSyncAt: Instant?
        /// When the initiator last began a round on request.
        var requestedAt: Instant?
        /// Whether a shared scope has received records from elsewhere since the last round began.
        var hasStoreChanged: Bool = false

        var isInRound: Bool { initiator?.isIdle == false || responder?.isIdle == false }

        /// Whether to skip a periodic round. Those soon after a request run even on an idle link,
        /// because the repair of corruption waits for further rounds.
        func isResting(at pace: LinkPace, now: Instant) -> Bool {
            if pace == .idle, let requestedAt, now.since(requestedAt) < LinkPace.idleDelay {
                return false
            }
            return inSyncAt.map { now.since($0) < pace.syncRest } ?? false
        }
    }

    private let limits: EngineLimits
    private let tuning: EngineTuning
    private var states: [LinkID: State] = [:]

    init(limits: EngineLimits, tuning: EngineTuning) {
        self.limits = limits
        self.tuning = tuning
    }

    mutating func add(_ link: Link, now: Instant) {
        let isInitiator: Bool = link.origin.isOutgoing
        states[link.id] =
            isInitiator
            ? State(initiator: SyncInitiator(now: now)) : State(responder: SyncResponder())
    }

    mutating func remove(_ id: LinkID) { states[id] = nil }

    func isInRound(_ id: LinkID) -> Bool { states[id]?.isInRound ?? false }

    /// Whether a round has ended and the store has processed its commits, and no other has begun.
    func hasFinishedRound(_ id: LinkID) -> Bool {
        guard let state = states[id] else { return false }
        return state.hasBegunRound && !state.isInRound && state.responder?.isIngesting != true
    }

    // MARK: Scheduling

    /// Asks for a round soon. Requests within `syncPause` of each other share one round.
    mutating func requestRound(_ id: LinkID) { states[id]?.roundRequest.request() }

    mutating func requestRoundsEverywhere() {
        for id in Array(states.keys) { requestRound(id) }
    }

    /// Makes sure that the links which share a scope compare it soon, even if they are idle.
    /// Broadcast does not pass on all that is stored, such as records that their author has lost.
    mutating func stored(in scope: Scope, from source: LinkID, links: LinkTable) {
        for id in Broadcast.candidates(for: scope, in: links)
        where id != source && states[id]?.hasStoreChanged == false {
            states[id]?.hasStoreChanged = links[id]?.peer.replicates(scope) == true
        }
    }

    /// Whether `tick` may have something to do.
    func isDue(_ id: LinkID, now: Instant) -> Bool {
        guard let state = states[id] else { return false }
        return state.roundRequest.isDue(pause: tuning.syncPause, now: now)
            || state.initiator.map { !$0.isIdle || $0.isDue(now: now) } == true
    }

    /// Abandons a round that the peer leaves unanswered, or starts one that is due or requested.
    ///
    /// - Parameter isTransferring: whether commits are being sent or stored, which explains the
    ///   peer's silence.
    mutating func tick(
        _ id: LinkID, isTransferring: Bool, liveness: Liveness, now: Instant, _ out: inout Output
    ) -> Action? {
        let timeout: Duration = liveness.timeout(atLeast: tuning.syncSilenceMax)
        if !isTransferring, states[id]?.initiator?.giveUp(after: timeout, now: now) == true {
            out.count(.syncUnanswered)
            states[id]?.hasBegunRound = false
            states[id]?.equalRounds.restart()
            return .idle
        }
        let pace: LinkPace = liveness.pace(now: now)
        if pace == .idle, states[id]?.hasStoreChanged == true { requestRound(id) }
        let isRequested: Bool =
            states[id]?.roundRequest.isDue(pause: tuning.syncPause, now: now) == true
        if let initiator = states[id]?.initiator {
            guard initiator.isIdle, isRequested || initiator.isDue(now: now) else { return nil }
            if isRequested { states[id]?.requestedAt = now }
            return !isRequested && states[id]?.isResting(at: pace, now: now) == true
                ? .idle : .initiate
        }
        if isRequested {
            states[id]?.roundRequest.markServed(now: now)
            out.send(.syncPlease, to: id)
        }
        return nil
    }

    /// Sets the time of the next periodic round. A slow `LinkPace` may skip it.
    mutating func schedule(
        on link: Link, isInSync: Bool, random: inout SeededGenerator, now: Instant
    ) {
        if isInSync { states[link.id]?.inSyncAt = now }
        states[link.id]?.initiator?.scheduleNext(tuning, &random, now: now)
    }

    // MARK: Comparing

    /// - Parameters:
    ///   - message: the initiator's first message; nil if this end initiates.
    ///   - logs: the logs that we cannot store at present. The peer should not send these logs.
    ///   - scopes: the scopes whose equality the store should report.
    mutating func begin(
        on link: Link, answering message: SyncMessage?, skipping logs: Set<LogName>,
        awaiting scopes: Set<Scope>, links: LinkTable, now: Instant, _ out: inout Output
    ) {
        guard var state = states[link.id] else { return }
        (state.pushed, state.isRoundStale) = (PushedRanges(), false)
        state.hasBegunRound = true
        state.inSyncAt = nil
        state.hasStoreChanged = false
        let role: SyncSession.Role = message == nil ? .initiator : .responder
        if role == .initiator {
            state.initiator?.begin(now: now)
            state.roundRequest.markServed(now: now)
        }
        states[link.id] = state
        let (own, peer) = (links.own, link.peer)
        var session = SyncSession(
            role: role, salt: peer.salt, round: state.initiator?.roundsBegun ?? 0, paused: logs,
            wasShared: links.everShared(on: link),
            mayShare: { own.allows(.read, $0) && peer.replicates($0) })
        session.awaitedScopes = scopes
        session.peerSites = peer.certificate.readableSites
        out.request(.computeSync(link.id, session, message))
    }

    mutating func receive(
        request bytes: [UInt8], on link: Link, _ out: inout Output
    ) throws(PeerFault) -> Action? {
        guard states[link.id]?.responder != nil else {
            throw .violation(.unsolicitedSync, .syncRefused)
        }
        let message: SyncMessage = try Self.decode(bytes)
        return Self.respond(
            to: states[link.id]?.responder?.receive(message, limits: limits), on: link, &out)
    }

    mutating func receive(
        answer bytes: [UInt8], on id: LinkID, now: Instant, _ out: inout Output
    ) throws(PeerFault) {
        switch states[id]?.initiator?.receiveResponse(now: now) {
        case .response(let session): out.request(.computeSync(id, session, try Self.decode(bytes)))
        case .late: out.count(.syncLate)
        case .unsolicited, nil: throw .violation(.unsolicitedSync, .syncRefused)
        }
    }

    /// Adds an outcome to the proof that both ends are in sync, or restarts the proof.
    mutating func evaluate(_ outcome: SyncSession.Outcome, on id: LinkID) -> Finding {
        if states[id]?.isRoundStale == true {
            states[id]?.equalRounds.restart()
        } else if outcome.isInSync {
            if states[id]?.equalRounds.add(needed: outcome.subsetCount) == true { return .inSync }
        } else {
            if !outcome.reply.parts.isEmpty { states[id]?.equalRounds.restart() }
            return .differs
        }
        return .undecided
    }

    /// Sends the message that the store has computed, or ends the comparison.
    ///
    /// - Parameters:
    ///   - isInSync: whether `evaluate` returned `.inSync` for this result.
    ///   - isDrained: whether all streams for the peer have been sent.
    mutating func advance(
        _ result: SyncStepResult, of session: SyncSession, on link: Link, isInSync: Bool,
        isDrained: Bool, _ out: inout Output
    ) -> Action? {
        let id: LinkID = link.id
        guard case .outcome(let outcome) = result else {
            out.count(.syncFailed)
            states[id]?.equalRounds.restart()
            if session.role == .responder {
                return answer(SyncMessage(), next: nil, on: link, &out)
            }
            return Self.perform(states[id]?.initiator?.failed(), on: id, &out)
        }
        if session.role == .responder {
            return answer(outcome.reply, next: outcome.isInSync ? nil : session, on: link, &out)
        }
        let next = states[id]?.initiator?.compared(session, outcome, areAllEqual: isInSync)
        if next == .wait, isDrained { streamsSent(on: id, &out) }
        return Self.perform(next, on: id, &out)
    }

    private mutating func answer(
        _ reply: SyncMessage, next session: SyncSession?, on link: Link, _ out: inout Output
    ) -> Action? {
        out.send(.syncAnswer(reply.encoded), to: link.id)
        let queued: SyncResponder.Arrival? = states[link.id]?.responder?.responded(
            session, limits: limits)
        return Self.respond(to: queued, on: link, &out)
    }

    /// `respond` and `perform` are static for speed. Callers mutate `states` in the argument list.
    /// An instance method would retain `states` meanwhile, forcing a copy for every message.
    private static func respond(
        to arrival: SyncResponder.Arrival?, on link: Link, _ out: inout Output
    ) -> Action? {
        switch arrival {
        case .begins(let message): return .respond(to: message)
        case .continues(let session, let message):
            out.request(.computeSync(link.id, session, message))
        case .refused(let reason):
            out.count(.syncRefused)
            out.close(link, reason)
        case .queued, nil: break
        }
        return nil
    }

    private static func perform(
        _ next: SyncInitiator.Next?, on id: LinkID, _ out: inout Output
    ) -> Action? {
        switch next {
        case .begin: return .initiate
        case .idle: return .idle
        case .send(let message): out.send(.syncTurn(message.encoded), to: id)
        case .wait, nil: break
        }
        return nil
    }

    private static func decode(_ bytes: [UInt8]) throws(PeerFault) -> SyncMessage {
        try PeerFault.decode(
            bytes, with: SyncMessage.init(decoding:), as: .turn, counting: .syncRefused)
    }

    // MARK: Ending a round

    /// Sends each `syncEnd` that was waiting for this end's streams.
    mutating func streamsSent(on id: LinkID, _ out: inout Output) {
        if states[id]?.initiator?.isSending == true {
            states[id]?.initiator?.sentAll()
            out.send(.syncEnd, to: id)
        }
        let endsDue: Int = states[id]?.responder?.sentAll() ?? 0
        for _ in 0..<endsDue { out.send(.syncEnd, to: id) }
    }

    /// - Returns: false if the `syncEnd` belongs to no round in progress.
    mutating func receiveEnd(on id: LinkID, _ out: inout Output) throws(PeerFault) -> Bool {
        if states[id]?.initiator?.receiveEnd() == false {
            out.count(.syncLate)
            return false
        }
        if states[id]?.responder?.receiveEnd(limits: limits) == false {
            throw .violation(.tooManySyncMessages, .syncRefused)
        }
        return true
    }

    /// Call this whenever the store has processed all that the peer has sent.
    mutating func finishRound(on id: LinkID, _ out: inout Output) -> Action? {
        states[id]?.responder?.ingestedAll()
        let next: SyncInitiator.Next? = states[id]?.initiator?.ingestedAll(tuning)
        if next == .idle { out.count(.syncFruitless) }
        return Self.perform(next, on: id, &out)
    }

    // MARK: Events during a round

    mutating func peerIsActive(_ id: LinkID, now: Instant) {
        states[id]?.initiator?.progressed(now: now)
    }

    mutating func receivedNewRecords(on id: LinkID) { states[id]?.initiator?.receivedNewRecords() }

    /// Remembers a commit that was broadcast during a round, so that no stream repeats it.
    mutating func pushed(_ message: CommitsMessage, on id: LinkID) {
        if isInRound(id) { states[id]?.pushed.add(message) }
    }

    func withoutPushed(_ streams: [StreamRequest], on id: LinkID) -> [StreamRequest] {
        streams.map { states[id]?.pushed.trim($0) ?? $0 }
    }

    /// Discards the progress towards proving that both ends are in sync. A server that is leaving
    /// the mesh calls this, because a round that has already begun may miss its last write.
    mutating func invalidateRound(on id: LinkID) {
        let isStale: Bool = isInRound(id)
        states[id]?.equalRounds.restart()
        states[id]?.isRoundStale = isStale
    }
}
