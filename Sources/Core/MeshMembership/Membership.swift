// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// Tracks which members of the mesh are reachable.
///
/// Members of the same site, called *neighbours*, monitor each other using SWIM with Lifeguard.
/// SWIM's dead state is called `away`. A member of another site is not probed. That member is alive
/// while this node has a connection (*link*) to it, or while a linked peer or a neighbour reports
/// that the member is reachable. The *centre* means the central servers, to which sites connect.
///
/// Two kinds of gossip are signed: a member's statement of its own status (`Presence`), and its
/// statement that it reaches a member of another site (`Vouch`). All other gossip is a hint.
/// `MembershipProtocol` is the specification.
///
/// This type routes each input to its components and applies their decisions. Every change of a
/// member's state goes through `transition`.
package struct Membership: Sendable {
    package struct Identity: Sendable {
        package let key: SigningKey
        package let mesh: MeshID
        package let site: String
        package let isCentral: Bool

        package init(key: SigningKey, mesh: MeshID, site: String, isCentral: Bool) {
            (self.key, self.mesh, self.site, self.isCentral) = (key, mesh, site, isCentral)
        }
    }

    /// The members that content distribution cares about. It is read every second.
    package struct Summary: Sendable {
        /// The alive and suspect members of this site, sorted.
        package var neighbours: [NodeID] = []
        /// The members of all sites that have left or are revoked.
        package var departed: Set<NodeID> = []
    }

    package let identity: Identity
    package private(set) var counters: Counters<MembershipEvent> = Counters()
    package var isCentreSharded: Bool = false
    var keys: DatagramKeys = DatagramKeys()
    private var own: OwnPresence
    private var table: MemberTable
    private var detector: FailureDetector
    private var remote: RemoteLiveness
    private var gossip: Gossip
    private var deferred: DeferredGossip
    private var election: GatewayElection = GatewayElection()
    private var effects: [MembershipEffect] = []

    package init(
        _ identity: Identity, incarnation: Incarnation, port: UInt16, priority: UInt8 = 0,
        tuning: MembershipTuning = MembershipTuning(), seed: UInt64, now: Instant
    ) {
        self.identity = identity
        own = OwnPresence(
            identity, incarnation: incarnation, port: port, priority: priority, tuning: tuning)
        let node: NodeID = own.presence.node
        table = MemberTable(own: node, site: identity.site, isCentral: identity.isCentral)
        detector = FailureDetector(own: node.short, tuning: tuning, seed: seed, now: now)
        remote = RemoteLiveness(key: identity.key, mesh: identity.mesh, tuning: tuning)
        gossip = Gossip(tuning)
        deferred = DeferredGossip(tuning)
    }

    /// Returns the effects of all inputs since the last call, in order.
    package mutating func takeEffects() -> [MembershipEffect] { exchange(&effects, with: []) }

    // MARK: Queries

    package var presence: Presence { own.presence }

    /// All members except this node, sorted by node ID.
    package var members: [Member] { table.sorted }

    /// All members except this node, in constant time.
    package var byNode: [NodeID: Member] { table.members }

    package var summary: Summary { table.summary }

    /// Whether the site has too many members for a full mesh of links.
    package var isLargeSite: Bool { table.overlay.isLargeSite }

    /// The number of alive or suspect members of this site, including this node.
    package var siteSize: Int { table.overlay.count }

    package func member(_ node: NodeID) -> Member? { table[node] }

    package func site(of node: NodeID) -> String? { table[node]?.site }

    package func nodes(ofSite site: String) -> Set<NodeID> { table.nodes(ofSite: site) }

    /// Includes every member that `peer` may know about, in no particular order.
    package func nodes(concerning peer: NodeID) -> [NodeID] { table.nodes(concerning: table[peer]) }

    /// Whether this node should link with a node of its site, which need not be a member yet.
    package func isOverlayNeighbour(_ node: NodeID) -> Bool { table.isOverlayNeighbour(node) }

    /// Whether `peer` may receive gossip and reports about `subject`, which may be this node.
    package func mayKnow(_ peer: NodeID, about subject: NodeID) -> Bool {
        table[peer].map { table.isVisible(table[subject], to: $0) } ?? false
    }

    // MARK: The gateway

    /// The member of this site, possibly this node, that carries its links to other sites.
    package var gateway: NodeID { election.winner(own: presence, table: table) }

    /// Whether the gateway is a neighbour for which `claimsUplink` holds and `bypass` is not set.
    package var hasOtherGateway: Bool { claimsUplink(gateway) && !election.isBypassed(gateway) }

    /// Whether this server would be the gateway if it had a link to the centre.
    package var hasPriorityOverGateway: Bool {
        table[gateway]?.presence.map { $0.priority < presence.priority } ?? false
    }

    /// Whether a neighbour is alive or suspect, and announces a link to the centre.
    package func claimsUplink(_ node: NodeID) -> Bool {
        table[node].map { $0.isActive && $0.presence?.wan == .linked } ?? false
    }

    /// The neighbours that claim an uplink, and that this server has not bypassed.
    package var neighboursWithUplink: [NodeID] { election.holdersOfUplinks(in: table) }

    /// Whether the neighbour `node` reports an overdue ping on each of its paths to the centre.
    package func isCentreSilent(accordingTo node: NodeID) -> Bool {
        remote.isCentreSilent(accordingTo: node, table: table)
    }

    /// Ranks these neighbours last in this server's election, whatever they claim.
    package mutating func bypass(_ neighbours: Set<NodeID>) { election.bypass(neighbours) }

    // MARK: Admission

    /// Adds a node whose certificate was verified. It starts as away.
    package mutating func admit(
        _ node: NodeID, site: String, isCentral: Bool, slots: Member.ShardSlots = .init(),
        now: Instant
    ) {
        guard node != table.own, table[node] == nil else { return }
        let member = Member(node, site: site, isCentral: isCentral, slots: slots, now: now)
        guard table.insert(member) else { return counters.add(.nameCollision) }
        detector.add(node, now: now)
        let (presences, vouches) = deferred.take(node)
        for entry in presences {
            receive(entry.presence, at: entry.address, from: entry.sender, now: now)
        }
        for entry in vouches { receive(entry.vouch, from: entry.sender, now: now) }
    }

    /// Marks a member as left, whatever it announces, because another node has taken its name.
    ///
    /// - Parameter last: its stored presence, which must not pass for news when peers gossip it.
    package mutating func retire(_ node: NodeID, last: Presence? = nil, now: Instant) {
        guard table[node]?.isStateFrozen == false else { return }
        transition(node, to: .left, now: now)
        table.retire(node, last: last)
    }

    /// Undoes `retire`. The member becomes alive if it is linked or has sent a presence since it
    /// was retired. Otherwise its state remains `left` until its next presence or link.
    package mutating func reinstate(_ node: NodeID, now: Instant) {
        if node == table.own {
            own.advance(past: presence.version)  // Peers need a new version to mark us alive.
            return announcePresence()
        }
        guard table.reinstate(node) else { return }
        transition(node, to: .alive, now: now)
        reassessRemote(node, now: now)
    }

    /// Expels a member. Nothing that it announces changes its state afterwards.
    package mutating func revoke(_ node: NodeID, now: Instant) {
        guard let member = table[node], member.state != .revoked else { return }
        transition(node, to: .revoked, now: now)
        keys.forget(node)
        gossip.forget(node)
        detector.cancelProbe(of: node)
        for subject in remote.removeReporter(node) { reassessRemote(subject, now: now) }
    }

    /// Removes a revoked member that has a newer enrolment ticket, so that it can be readmitted.
    package mutating func forgetRevoked(_ node: NodeID) {
        guard table[node]?.state == .revoked else { return }
        table.remove(node)
        detector.remove(node)
        remote.remove(node)
    }

    /// Stops sending and accepting datagrams, because this node was revoked.
    package mutating func stopDatagrams() { keys = DatagramKeys() }

    package mutating func declare(status: Presence.Status? = nil, wan: Presence.WAN? = nil) {
        if own.update(status: status, wan: wan) { announcePresence() }
    }

    // MARK: Links

    /// Records a new link to `node`, and sends `node` the part of the member list that it may see.
    ///
    /// - Parameter host: the member's address without a port; nil if it is unknown.
    package mutating func linked(_ node: NodeID, host: String?, now: Instant) {
        guard let member = table[node] else { return }
        table.link(node, host: host, now: now)
        remote.setSilent(node, false)
        detector.linked(node, now: now)
        if member.state != .left || member.claimsAlive { transition(node, to: .alive, now: now) }
        reassessRemote(node, now: now)
        effects += Gossip.snapshot(
            for: member, own: presence, table: table, remote: remote,
            isCentreSharded: isCentreSharded)
    }

    /// Records the end of a member's last link.
    ///
    /// - Parameters:
    ///   - isOrderly: whether the member sent `goodbye`.
    ///   - wasSilent: whether a ping on the link was overdue.
    package mutating func unlinked(
        _ node: NodeID, isOrderly: Bool, wasSilent: Bool = false, now: Instant
    ) {
        guard let member = table[node] else { return }
        table.unlink(node)
        remote.setSilent(node, false)
        if !table.isSameSite(member) {
            reassessRemote(node, now: now)
        } else if isOrderly, member.state != .left {
            transition(node, to: .away, now: now)
        } else if member.state == .alive {
            // The suspicion's timer starts only when a probe fails.
            if wasSilent, peers.canProbe(member) { transition(node, to: .suspect, now: now) }
            perform(detector.probe(node, .urgent, peers: peers, now: now), now: now)
        }
        let subjects: [NodeID] = remote.removeReporter(node)
        for subject in subjects { reassessRemote(subject, now: now) }
        table.setSilentSince([node] + subjects, to: member.lastHeard)
    }

    package mutating func setKeys(_ node: NodeID, sends: Bytes32?, receives: Bytes32?) {
        guard table[node] != nil else { return }
        if let sends { keys.setSendKey(for: node, using: sends) }
        if let receives { keys.addReceiveKey(for: node, using: receives) }
    }

    /// Records authenticated traffic from `node`. Traffic shows that the member can send, but not
    /// that it can receive. So a suspect that is being probed stays suspect until it responds.
    package mutating func recordTraffic(_ node: NodeID, now: Instant) {
        guard isProbedSuspect(node) else { return responded(node, now: now) }
        detector.recordAuthenticContact(of: node, now: now)
        _ = table.updateLastHeard(with: node, now: now)
    }

    /// Makes the silence of a linked neighbour show sooner than the routine probes would.
    package mutating func pingNeighbours(now: Instant) {
        perform(detector.pingNeighbours(peers: peers, now: now), now: now)
    }

    /// Records a member's response to this node, which shows that both directions work.
    package mutating func responded(_ node: NodeID, now: Instant) {
        detector.recordAuthenticContact(of: node, now: now)
        markResponsive(node, now: now)
    }

    /// Records whether a ping to `node`, a linked member of another site, is overdue. An overdue
    /// ping also casts doubt on every member that is reached through `node`.
    package mutating func setSilence(_ node: NodeID, isSilent: Bool, now: Instant) {
        guard let member = table[node], !table.isSameSite(member) else { return }
        guard remote.setSilent(node, isSilent) else { return }
        for subject in [node] + remote.subjects(reportedBy: node) {
            reassessRemote(subject, now: now)
        }
    }

    // MARK: Failure detection

    private var peers: FailureDetector.Peers { FailureDetector.Peers(table: table, keys: keys) }

    private func isProbedSuspect(_ node: NodeID) -> Bool {
        guard let member = table[node], member.state == .suspect else { return false }
        return table.isSameSite(member) && peers.canProbe(member)
    }

    /// Advances the timers. Call it several times a second.
    package mutating func tick(_ now: Instant) {
        if detector.compensateForPause(now: now) { counters.add(.paused) }
        election.refresh(own: presence, table: table)
        let inDoubt: [NodeID] = table.suspectOrAway.sorted()
        // Probes expire first, so that a suspect's next probe starts in the same tick.
        for sequence in detector.pendingSequences {
            perform(detector.advance(sequence, peers: peers, now: now), now: now)
        }
        for node in inDoubt where table[node]?.state == .suspect {
            perform(detector.reviewSuspect(node, peers: peers, now: now), now: now)
        }
        perform(detector.sendDue(retrying: inDoubt, peers: peers, now: now), now: now)
    }

    /// - Parameter host: its source address, without the port.
    package mutating func receive(_ datagram: [UInt8], from host: String, now: Instant) {
        let sender: NodeID
        let message: ProbeMessage
        do { (sender, message) = try keys.decryptMessage(datagram) } catch {
            return counters.add(MembershipEvent(error))
        }
        // If the sender's address has changed, the existing link may be dead. Test the link.
        if table.move(sender, to: host), table[sender]?.isLinked == true {
            effects.append(.ping(sender))
        }
        // A member that cannot receive still sends requests, so only a response marks it alive.
        let isRequest: Bool = message.kind == .ping || message.kind == .pingRequest
        if isRequest, table[sender]?.state == .away {
            perform(detector.probe(sender, .recovery, peers: peers, now: now), now: now)
        } else {
            if !isRequest {
                responded(sender, now: now)
            } else if !isProbedSuspect(sender) {
                recordTraffic(sender, now: now)
            }
            for rumour in message.rumours { receiveRumour(rumour, from: sender, now) }
        }
        perform(detector.receive(message, from: sender, peers: peers, now: now), now: now)
    }

    /// Reports that the connection for a `dial` effect failed.
    ///
    /// - Parameter hostAnswered: whether the host answered, but was busy or another server.
    package mutating func dialFailed(_ node: NodeID, hostAnswered: Bool, now: Instant) {
        perform(
            detector.dialFailed(node, hostAnswered: hostAnswered, peers: peers, now: now), now: now)
    }

    private mutating func perform(_ actions: [FailureDetector.Action], now: Instant) {
        for action in actions {
            switch action {
            case .send(let message, let node): send(message, to: node)
            case .broadcast(let rumour, let sender): broadcast(rumour, except: sender)
            case .transition(let node, let state): transition(node, to: state, now: now)
            case .acknowledged(let node, let roundTrip):
                if let roundTrip { table.setRoundTrip(roundTrip, of: node) }
                markResponsive(node, now: now)
            case .emit(let effect): effects.append(effect)
            case .count(let event): counters.add(event)
            }
        }
    }

    private mutating func send(_ message: ProbeMessage, to node: NodeID) {
        guard let member = table[node], let address = member.address else { return }
        var message: ProbeMessage = message
        if message.rumours.isEmpty { message.rumours = gossip.piggyback(for: member, table: table) }
        guard let datagram = keys.encrypt(message.encoded, to: node) else { return }
        effects.append(.datagram(address: address, datagram))
    }

    /// A relay may have forged the response, so this does not call `recordAuthenticContact`.
    private mutating func markResponsive(_ node: NodeID, now: Instant) {
        let hasRecovered: Bool = table.updateLastHeard(with: node, now: now)
        if hasRecovered { transition(node, to: .alive, now: now) }
    }

    // MARK: Gossip

    package mutating func receiveRumour(_ rumour: Rumour, from sender: NodeID, _ now: Instant) {
        switch rumour {
        case .presence(let presence, let address):
            receive(presence, at: address, from: sender, now: now)
        case .vouch(let vouch): receive(vouch, from: sender, now: now)
        case .suspect(let subject, let version, _), .away(let subject, let version, _):
            if case .away = rumour {
                if table[short: subject] == nil { deferred.retract(subject, from: sender) }
                if let member = table[short: subject], !table.isSameSite(member) {
                    guard version >= member.version else { return counters.add(.rumourOld) }
                    remote.retractReport(of: member.node, by: sender)
                    return reassessRemote(member.node, now: now)
                }
            }
            if subject == table.own.short { return refute(version, now: now) }
            perform(
                detector.receive(accusation: rumour, from: sender, peers: peers, now: now), now: now
            )
        }
    }

    private mutating func refute(_ version: Presence.Version, now: Instant) {
        let outcome: MembershipEvent = own.refute(version, now: now)
        counters.add(outcome)
        guard outcome == .refuted else { return }
        detector.refuted()
        announcePresence()
    }

    private mutating func receive(
        _ presence: Presence, at address: Address?, from sender: NodeID, now: Instant
    ) {
        let node: NodeID = presence.node
        if node == table.own { return receiveOwn(presence, now: now) }
        guard let member = table[node] else {
            guard table[sender]?.isLinked == true, deferred.add(presence, at: address, from: sender)
            else { return counters.add(.rumourUnknown) }
            return effects.append(.wantCertificate(node, from: sender))
        }
        guard member.state != .revoked else { return counters.add(.rumourRevoked) }
        remote.recordReport(presence, from: sender, table: table)
        guard presence.version >= member.version else {
            counters.add(.rumourOld)
            effects += Gossip.correction(about: member, for: sender, table: table)
            return reassessRemote(node, now: now)
        }
        // Skip verification only for the stored presence. A forgery could have the same version.
        guard presence == member.presence || presence.isAuthentic(in: identity.mesh) else {
            return counters.add(.presenceForged)
        }
        let isNew: Bool = presence.version > member.version || member.presence == nil
        if isNew { adopt(presence, of: member, from: sender, now: now) }
        // A member does not know at which address others reach it.
        if sender != node, let address, member.host == nil {
            table.move(node, to: address.host)
            effects.append(.advertised(node, address: address))
        }
        if let state = table.state(of: member, after: presence, isNew: isNew) {
            transition(node, to: state, now: now)
        }
        // Only news is forwarded, or gossip would circulate for ever.
        if isNew { forward(presence, from: sender) }
        if table.isSameSite(member), presence.version.incarnation > member.version.incarnation {
            reassessVouches(by: node, now: now)
        }
        reassessRemote(node, now: now)
    }

    private mutating func adopt(
        _ presence: Presence, of member: Member, from sender: NodeID, now: Instant
    ) {
        table.setPresence(presence)
        detector.recordAuthenticContact(of: member.node, now: now)
        election.invalidate()
        let hasRestarted: Bool =
            member.presence != nil && presence.version.incarnation > member.version.incarnation
        if !member.isLinked {
            if hasRestarted || presence.status != .alive { keys.forgetSending(to: member.node) }
        } else if hasRestarted, sender != member.node {
            // A real restart would have closed the link, so a clone of the member's machine signed
            // this presence. Peers now ignore the original's lower versions. Send the presence to
            // the original, which then announces a higher version.
            effects.append(.gossip(member.node, [.presence(presence, address: nil)]))
        }
    }

    private mutating func forward(_ presence: Presence, from sender: NodeID) {
        guard let member = table[presence.node] else { return }
        let isFromSite: Bool = table.isSameSite(sender)
        guard
            isFromSite
                || remote.mayForwardPresence(member, table: table, isCentreSharded: isCentreSharded)
        else { return }
        // Suppose that a server S of another site sends the presence of this node's neighbour B.
        // Send the presence back to S as well, so that S learns that this node can reach B.
        let isEchoed: Bool = table.isSameSite(member) && !isFromSite
        broadcast(.presence(presence, address: member.routable), except: isEchoed ? nil : sender)
    }

    /// Handles a presence that an earlier process or a clone signed with this node's key. Peers
    /// keep only the highest version, so this node announces a version well above `other.version`.
    private mutating func receiveOwn(_ other: Presence, now: Instant) {
        guard other.version >= presence.version, other != presence else { return }
        guard other.isAuthentic(in: identity.mesh) else { return counters.add(.presenceForged) }
        counters.add(.superseded)
        supersede(other.version.skippingAhead, now: now)
    }

    private mutating func supersede(_ version: Presence.Version, now: Instant) {
        own.advance(past: version)
        announcePresence()
        for node in remote.removeOwnVouches() { reassessRemote(node, now: now) }
    }

    private mutating func announcePresence() {
        election.invalidate()
        broadcast(.presence(presence, address: nil), except: nil)
    }

    private mutating func broadcast(_ rumour: Rumour, except sender: NodeID?) {
        effects += Gossip.flood(rumour, except: sender, table: table)
        if !gossip.enqueue(rumour, table: table) { counters.add(.rumourOverLimit) }
    }

    // MARK: Members of other sites

    private mutating func receive(_ vouch: Vouch, from sender: NodeID, now: Instant) {
        let current: Presence.Version = presence.version
        switch remote.receive(vouch, from: sender, incarnation: current.incarnation, table: table) {
        case .accepted:
            effects += Gossip.flood(vouch: vouch, except: sender, table: table)
            reassessRemote(vouch.subject, now: now)
        case .fromEarlierProcess:
            if vouch.version.incarnation > current.incarnation {
                supersede(
                    .init(incarnation: vouch.version.incarnation, counter: current.counter),
                    now: now)
            }
            remote.adoptOwn(vouch)
            reassessRemote(vouch.subject, now: now)
        case .needsCertificates(let nodes):
            if !deferred.add(vouch, from: sender) { counters.add(.rumourOverLimit) }
            // An unknown node's presence would also trigger a certificate request. But presences
            // are gossiped only when they change, so request the certificates now.
            guard table[sender]?.isLinked == true else { return }
            effects += nodes.map { .wantCertificate($0, from: sender) }
        case .stale(let correction):
            if let correction { effects.append(.gossip(sender, [.vouch(correction)])) }
            counters.add(.rumourOld)
        case .rejected(let event): counters.add(event)
        case .ignored: break
        }
    }

    /// Recomputes the state of a member of another site. If this node's own ability to reach the
    /// member has changed, sends the neighbours a new `Vouch`.
    private mutating func reassessRemote(_ node: NodeID, now: Instant) {
        guard let member = table[node], !table.isSameSite(member), member.state != .revoked
        else { return }
        let verdict = remote.review(member, incarnation: presence.version.incarnation, table: table)
        table.setPaths(verdict.reachableVia, of: node, areAllSilent: verdict.areAllPathsSilent)
        effects += Gossip.announce(verdict, about: node, table: table, remote: remote)
        if identity.isCentral {
            effects += Gossip.withdrawReport(of: member, table: table, remote: remote)
        }
        if let state = verdict.state { transition(node, to: state, now: now) }
    }

    private mutating func reassessVouches(by signer: NodeID, now: Instant) {
        for node in remote.subjects(vouchedBy: signer) { reassessRemote(node, now: now) }
    }

    // MARK: State changes

    private mutating func transition(_ node: NodeID, to state: Member.State, now: Instant) {
        guard let old = table[node], old.mayEnter(state) else { return }
        if state != .suspect { detector.clearSuspicion(of: node) }
        guard old.state != state else { return }
        table.setState(state, of: node, now: now)
        if table.isSameSite(old) {
            election.invalidate()
            reassessVouches(by: node, now: now)
        }
        if state == .away {
            detector.markAway(node, now: now)
            if old.state != .left, old.claimsAlive {
                broadcast(.away(node.short, old.version, by: table.own.short), except: nil)
            }
        }
        if state == .alive, old.state == .away, table.isSameSite(old) {
            effects += Gossip.announceReturn(of: node, table: table, remote: remote)
        }
        effects.append(.changed(node, state))
    }
}
