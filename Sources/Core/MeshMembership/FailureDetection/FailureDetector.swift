// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// SWIM's failure detector with the Lifeguard extensions, for the members of one site.
///
/// There is one difference from the published algorithms. If this node can probe a member, gossip
/// alone never makes that member `suspect` or `away` (SWIM's dead state).
///
/// The caller must apply the returned actions in order before it passes the next input, because
/// they change the member table that the detector reads.
struct FailureDetector: Sendable {
    struct Peers {
        let table: MemberTable
        let keys: DatagramKeys

        func canProbe(_ member: Member) -> Bool {
            member.address != nil && keys.canSend(to: member.node)
        }
    }

    enum Action {
        /// Send a datagram. If it has no rumours, piggyback the queued ones.
        case send(ProbeMessage, to: NodeID)
        case broadcast(Rumour, except: NodeID?)
        case transition(NodeID, to: Member.State)
        /// A probe succeeded. Only a direct one has a round-trip time.
        case acknowledged(NodeID, roundTrip: Duration?)
        case emit(MembershipEffect)
        case count(MembershipEvent)
    }

    private struct MemberState: Sendable {
        var suspicion: Suspicion = Suspicion()
        var proof: LivenessProof = LivenessProof()
        var retry: AwayRetry
        /// When the member was last sent an accusation that this node knows to be false.
        var lastWarning: Instant?
    }

    private let own: ShortID
    private let tuning: MembershipTuning
    private var random: SeededGenerator
    private var states: [NodeID: MemberState] = [:]
    private var probes: PendingProbes = PendingProbes()
    private var relayed: RelayedProbes
    private var order: ProbeOrder = ProbeOrder()
    private var health: LocalHealth
    private var lastSequence: UInt32
    private var nextPeriod: Instant
    private var lastTick: Instant

    init(own: ShortID, tuning: MembershipTuning, seed: UInt64, now: Instant) {
        self.own = own
        self.tuning = tuning
        random = SeededGenerator(seed: seed)
        relayed = RelayedProbes(capacity: tuning.relayedMax)
        health = LocalHealth(scoreMax: tuning.healthMax)
        lastSequence = UInt32(truncatingIfNeeded: random.next())
        (nextPeriod, lastTick) = (now, now)
    }

    // MARK: Events

    mutating func add(_ node: NodeID, now: Instant) {
        states[node] = MemberState(retry: AwayRetry(now))
    }

    mutating func remove(_ node: NodeID) { states[node] = nil }

    mutating func linked(_ node: NodeID, now: Instant) {
        _ = states[node]?.suspicion.endDial()
        recordAuthenticContact(of: node, now: now)
    }

    /// Records evidence that no relay could have forged: direct traffic or a new signed status.
    mutating func recordAuthenticContact(of node: NodeID, now: Instant) {
        states[node]?.proof.record(now)
    }

    mutating func clearSuspicion(of node: NodeID) { states[node]?.suspicion = Suspicion() }

    mutating func cancelProbe(of node: NodeID) { probes.cancel(node) }

    mutating func markAway(_ node: NodeID, now: Instant) {
        states[node]?.retry.begin(now, tuning)
        cancelProbe(of: node)
    }

    /// Having to refute an accusation suggests that this node is slow (Lifeguard, §IV-A).
    mutating func refuted() { health.adjust(by: 1) }

    // MARK: Timers

    /// Keeps a process that was not scheduled from blaming its peers for the acks that it missed.
    /// Call it first in every tick.
    ///
    /// - Returns: whether the process was paused since the last tick.
    mutating func compensateForPause(now: Instant) -> Bool {
        let gap: Duration = now.since(lastTick)
        lastTick = now
        guard gap > tuning.pauseMax else { return false }
        health.setWorst()
        probes.cancelAll()
        relayed.cancelAll()
        for node in Array(states.keys) {
            states[node]?.suspicion.shift(by: gap)
            states[node]?.proof.shift(by: gap)
        }
        return true
    }

    /// The sequence numbers to pass to `advance` in this tick, ascending.
    var pendingSequences: [UInt32] { probes.sequences }

    /// Moves a probe to its indirect phase, or fails it, if that is due.
    mutating func advance(_ sequence: UInt32, peers: Peers, now: Instant) -> [Action] {
        switch probes.advance(sequence, now) {
        case .waiting: []
        case .needsRelays(let probe): probeIndirectly(probe.target, sequence, peers: peers)
        case .failed(let probe): failed(probe, peers: peers, now: now)
        }
    }

    /// Sends the overdue nacks, retries those of `candidates` that are away, and starts the next
    /// protocol period if it is due.
    mutating func sendDue(retrying candidates: [NodeID], peers: Peers, now: Instant) -> [Action] {
        var actions: [Action] = relayed.tick(now).map { reply(.nack, to: $0) }
        for node in candidates {
            guard let member = peers.table[node], member.state == .away,
                peers.table.isSameSite(member), states[node]?.retry.isDue(now) == true,
                peers.canProbe(member)
            else { continue }
            states[node]?.retry.advance(now, tuning, entropy: &random)
            actions += probe(node, .recovery, peers: peers, now: now)
        }
        guard nextPeriod <= now else { return actions }
        nextPeriod = now.advanced(by: random.jittered(health.scaled(tuning.period), by: 0.1))
        if let target = nextTarget(peers: peers, now: now) {
            actions += probe(target, .routine, peers: peers, now: now)
        }
        for node in unverifiedNeighbours(peers: peers, now: now) {
            actions += probe(node, .urgent, peers: peers, now: now)
        }
        return actions
    }

    /// Pings the linked neighbours, and probes at once those that have been silent for a period.
    ///
    /// Neighbours that are always heard get no routine probe, so their pongs must restore the
    /// local health instead.
    mutating func pingNeighbours(peers: Peers, now: Instant) -> [Action] {
        let period: Duration = tuning.period
        let linked: [NodeID] = peers.table.siteMembers { $0.isLinked }
        let silent: [NodeID] = peers.table.siteMembers {
            $0.isLinked && $0.state == .alive && !$0.wasHeard(within: period, now: now)
        }
        if silent.isEmpty, !linked.isEmpty { health.adjust(by: -1) }
        var actions: [Action] = linked.map { Action.emit(.ping($0)) }
        for node in silent { actions += probe(node, .urgent, peers: peers, now: now) }
        return actions
    }

    /// Skips members that were just heard, and suspects, which are probed continuously.
    private mutating func nextTarget(peers: Peers, now: Instant) -> NodeID? {
        // Search the rest of the current round, and then one new round.
        for _ in 0..<2 {
            while let node = order.next() {
                if let member = peers.table[node], peers.table.isSameSite(member),
                    peers.canProbe(member), member.state == .alive,
                    !member.wasHeard(within: tuning.period, now: now)
                {
                    return node
                }
            }
            order.startRound(peers.table.siteMembers { _ in true }, &random)
        }
        return nil
    }

    /// The members of this site that only gossip reports as alive, and that cannot be pinged.
    /// Without an indirect probe, a failed member would stay alive and could be elected gateway.
    private func unverifiedNeighbours(peers: Peers, now: Instant) -> [NodeID] {
        peers.table.siteMembers { member in
            member.state == .alive && !member.isLinked && !peers.canProbe(member)
                && peers.table.isOverlayNeighbour(member.node)
                && now.since(member.since) > tuning.unverifiedTimeout
                && !member.wasHeard(within: tuning.unverifiedTimeout, now: now)
        }
    }

    // MARK: Probes

    /// Starts a probe, unless one that serves the purpose is pending. A member that cannot be
    /// pinged is probed through relays at once.
    mutating func probe(
        _ target: NodeID, _ purpose: PendingProbes.Purpose, peers: Peers, now: Instant
    ) -> [Action] {
        guard let member = peers.table[target], probes.reserve(for: target, purpose) else {
            return []
        }
        let timeout: Duration = purpose == .urgent ? tuning.urgentTimeout : tuning.timeout
        let isDirect: Bool = peers.canProbe(member)
        let sequence: UInt32 = nextSequence()
        probes.start(
            sequence, target, purpose: purpose, timeout: health.scaled(timeout),
            isDirect: isDirect, now: now)
        return isDirect ? [ping(target, sequence)] : advance(sequence, peers: peers, now: now)
    }

    private mutating func probeIndirectly(
        _ target: NodeID, _ sequence: UInt32, peers: Peers
    ) -> [Action] {
        var candidates: [NodeID] = peers.table.siteMembers {
            $0.state == .alive && $0.node != target && peers.canProbe($0)
        }
        // In a large site, only the members that connect to the target have the keys to ping it.
        if peers.table.overlay.isLargeSite {
            let neighbours: Set<NodeID> = peers.table.overlay.neighbours(of: target)
            candidates.removeAll { !neighbours.contains($0) }
        }
        candidates.shuffle(using: &random)
        let relays = Array(candidates.prefix(tuning.relays))
        probes.setRelays(relays, of: sequence)
        // The link may work where datagrams are blocked.
        var actions: [Action] = peers.table[target]?.isLinked == true ? [.emit(.ping(target))] : []
        // The first ping may merely have been lost.
        actions.append(ping(target, sequence))
        let request = ProbeMessage(.pingRequest, sequence, target: target.short)
        return actions + relays.map { .send(request, to: $0) }
    }

    private mutating func failed(
        _ failed: PendingProbes.Probe, peers: Peers, now: Instant
    ) -> [Action] {
        let target: NodeID = failed.target
        guard failed.purpose != .recovery, let member = peers.table[target] else { return [] }
        if failed.purpose == .routine { health.adjust(by: failed.missedNacks) }
        // A sign of life since the probe began outweighs lost datagrams.
        let signs: [Instant?] = [member.lastHeard, states[target]?.proof.latest]
        if signs.contains(where: { $0.map { $0 > failed.started } ?? false }) {
            return failed.purpose == .urgent ? probe(target, .urgent, peers: peers, now: now) : []
        }
        guard member.isActive else { return [] }
        // Check first, because the accusation below would shorten the timeout.
        let isExpired: Bool = hasSuspicionExpired(member, table: peers.table, now: now)
        states[target]?.suspicion.recordFailedProbe()
        let actions: [Action] = suspect(member, accuser: own, now: now)
        return isExpired ? actions + [.transition(target, to: .away)] : actions
    }

    // MARK: Messages

    /// Handles a message apart from its rumours.
    mutating func receive(
        _ message: ProbeMessage, from sender: NodeID, peers: Peers, now: Instant
    ) -> [Action] {
        switch message.kind {
        case .ping:
            guard message.target == own else { return [.count(.pingAstray)] }
            return [.send(ProbeMessage(.ack, message.sequence, target: own), to: sender)]
        case .pingRequest: return relay(message, for: sender, peers: peers, now: now)
        case .ack:
            if let request = relayed.acknowledge(message.sequence, by: sender) {
                return [reply(.ack, to: request)]
            }
            return acknowledged(message.sequence, by: sender, table: peers.table, now: now)
        case .nack:
            probes.recordNack(message.sequence, from: sender)
            return []
        }
    }

    private mutating func relay(
        _ request: ProbeMessage, for requester: NodeID, peers: Peers, now: Instant
    ) -> [Action] {
        guard let target = peers.table[short: request.target], peers.table.isSameSite(target),
            peers.canProbe(target), !relayed.isFull
        else {
            let nack = ProbeMessage(.nack, request.sequence, target: request.target)
            return [.count(.requestRefused), .send(nack, to: requester)]
        }
        let sequence: UInt32 = nextSequence()
        relayed.start(
            sequence, target.node, for: requester, under: request.sequence, tuning: tuning, now: now
        )
        return [ping(target.node, sequence)]
    }

    private mutating func acknowledged(
        _ sequence: UInt32, by sender: NodeID, table: MemberTable, now: Instant
    ) -> [Action] {
        guard let target = probes.target(of: sequence, acknowledgedBy: sender) else {
            return [.count(.ackUnasked)]
        }
        var actions: [Action] = []
        if sender != target {
            guard let member = table[target], let trust = states[target]?.proof.trust(now, tuning),
                trust != .expired
            else { return [.count(.ackUnproved)] }
            // A relay could forge acks. Accuse the target, which must then sign a refutation.
            if trust == .needsChallenge {
                states[target]?.proof.recordChallenge(now)
                let challenge = Rumour.suspect(target.short, member.version, by: own)
                actions = [.count(.challenged), deliver(challenge, to: sender, table: table)]
            }
        }
        guard let probe = probes.finish(sequence) else { return actions }
        // Only routine probes improve the local health score. Urgent probes are too frequent.
        if probe.purpose == .routine { health.adjust(by: -1) }
        if table[target]?.state == .alive { states[target]?.suspicion.clearAccusers() }
        let isDirect: Bool = sender == target && probe.isInDirectPhase
        return actions + [
            .acknowledged(target, roundTrip: isDirect ? now.since(probe.started) : nil)
        ]
    }

    private mutating func nextSequence() -> UInt32 {
        lastSequence &+= 1
        return lastSequence
    }

    private func ping(_ target: NodeID, _ sequence: UInt32, rumours: [Rumour] = []) -> Action {
        .send(ProbeMessage(.ping, sequence, target: target.short, rumours: rumours), to: target)
    }

    private func reply(_ kind: ProbeMessage.Kind, to request: RelayedProbes.Request) -> Action {
        .send(
            ProbeMessage(kind, request.sequence, target: request.target.short),
            to: request.requester)
    }

    /// Sends a rumour to one member: on its link, or else in a ping whose ack is not awaited.
    private mutating func deliver(_ rumour: Rumour, to node: NodeID, table: MemberTable) -> Action {
        if table[node]?.isLinked == true { return .emit(.gossip(node, [rumour])) }
        let sequence: UInt32 = nextSequence()
        return ping(node, sequence, rumours: [rumour])
    }

    // MARK: Suspicion

    /// Handles a `suspect` or `away` rumour about another node. Both count as one accusation.
    mutating func receive(
        accusation rumour: Rumour, from sender: NodeID, peers: Peers, now: Instant
    ) -> [Action] {
        guard let (version, accuser) = rumour.accusation, accuser != rumour.subject,
            let member = peers.table[short: rumour.subject], peers.table.isSameSite(member),
            let state = states[member.node]
        else { return [.count(.rumourUnknown)] }
        guard version == member.version, member.isActive else { return [.count(.rumourOld)] }
        let node: NodeID = member.node
        if peers.canProbe(member), member.wasHeard(within: tuning.timeout, now: now) {
            // The accusation is false, but only the member can refute it. Forward it to the member,
            // which the accuser may be unable to reach.
            if let last = state.lastWarning, now.since(last) < tuning.period {
                return [.count(.accusationUnfounded)]
            }
            states[node]?.lastWarning = now
            return [.count(.accusationUnfounded), deliver(rumour, to: node, table: peers.table)]
        }
        let actions: [Action]
        if peers.canProbe(member), !state.suspicion.hasFailedProbe {
            _ = states[node]?.suspicion.accuse(by: accuser, tuning)
            actions = probe(node, .urgent, peers: peers, now: now)
        } else {
            actions = suspect(member, accuser: accuser, now: now)
        }
        guard state.suspicion.isNews(accuser, tuning) else { return actions }
        return actions + [.broadcast(rumour, except: sender)]
    }

    /// Probes a suspect until its suspicion expires, and then declares it away if this node has
    /// failed to reach it too.
    ///
    /// Probing continues throughout, because a lossy network easily drops two probes in a row.
    mutating func reviewSuspect(_ node: NodeID, peers: Peers, now: Instant) -> [Action] {
        guard let member = peers.table[node], member.state == .suspect,
            let suspicion = states[node]?.suspicion
        else { return [] }
        let isExpired: Bool = hasSuspicionExpired(member, table: peers.table, now: now)
        let canProbe: Bool = peers.canProbe(member)
        if isExpired, suspicion.hasFailedProbe, !member.isLinked || !canProbe {
            return [.transition(node, to: .away)]
        }
        if canProbe { return probe(node, .urgent, peers: peers, now: now) }
        guard isExpired else { return [] }
        switch suspicion.dial(now, tuning) {
        case .pending: return []
        case .timedOut: return dialFailed(node, hostAnswered: false, peers: peers, now: now)
        case .none:
            states[node]?.suspicion.beginDial(now)
            return [.emit(.dial(node))]
        }
    }

    /// Handles a failed dial to a suspect. A host that answered restarts the suspicion's timer.
    mutating func dialFailed(
        _ node: NodeID, hostAnswered: Bool, peers: Peers, now: Instant
    ) -> [Action] {
        guard states[node]?.suspicion.endDial() == true, peers.table[node]?.state == .suspect else {
            return []
        }
        if hostAnswered {
            states[node]?.suspicion.begin(now)
            return []
        }
        states[node]?.suspicion.recordFailedProbe()
        return reviewSuspect(node, peers: peers, now: now)
    }

    private mutating func suspect(_ member: Member, accuser: ShortID, now: Instant) -> [Action] {
        var actions: [Action] = []
        if member.state == .alive { actions.append(.transition(member.node, to: .suspect)) }
        if member.state == .alive || states[member.node]?.suspicion.hasBegun == false {
            states[member.node]?.suspicion.begin(now)
        }
        if states[member.node]?.suspicion.accuse(by: accuser, tuning) == true, accuser == own {
            let rumour = Rumour.suspect(member.node.short, member.version, by: own)
            actions.append(.broadcast(rumour, except: nil))
        }
        return actions
    }

    private func hasSuspicionExpired(_ member: Member, table: MemberTable, now: Instant) -> Bool {
        guard member.state == .suspect, let suspicion = states[member.node]?.suspicion else {
            return false
        }
        // Neither this node nor the suspect can confirm the suspicion.
        let witnesses: Int = max(0, table.overlay.count - 2)
        let timeout = suspicion.timeout(scale: table.log10Count, witnesses: witnesses, tuning)
        return suspicion.hasExpired(now, timeout: timeout)
    }
}
