// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshDiscovery
internal import MeshLink
package import MeshMembership
internal import MeshReplication
package import MeshTrust

/// A node as a value: inputs and the time come in, effects go out, in order.
///
/// It owns no socket, clock, disk or chance of its own, so the same seed and the same inputs give
/// the same effects: the real node and a simulator run this very code. One owner, never re-entered.
///
/// It is copyable only because checking a noncopyable type with this many fields takes the compiler
/// three minutes.
package struct Engine {
    /// With the current groups, as the certificates of `links` are.
    var own: Certificate
    var fleet = FleetState()
    var seeds: SeedSelection
    let limits: EngineLimits
    let tuning: EngineTuning
    var entropy: SeededGenerator
    var links: [LinkID: LinkState] = [:]
    var linkIndex = LinkIndex()
    /// What earlier metered links have shown about the path to a peer.
    var keepAlives: [NodeID: KeepAliveInterval] = [:]
    /// What each link has of the room for records.
    var linkPart: Int
    var dials: DialPlan
    /// Who is there.
    package internal(set) var membership: Membership
    var clock = HostClock()
    var reporting: Reporting
    var damage = DamageWatch()
    var exchanges: [NodeID: Exchange] = [:]
    var totals = ScopeTotals()
    var names = NameHolders()
    var tickets = TicketUses()
    var waitingRoom = WaitingRoom()
    /// Connections on which an approval is handed over, and since when.
    var calls: [LinkID: Instant] = [:]
    var departed: Set<NodeID> = []
    /// The revocations that are known, to show them to whom they name.
    var revoked: [NodeID: [UInt8]] = [:]
    var heardLogs: HeardLogs
    /// Logs that cannot be taken further now.
    package internal(set) var waits: LogWaits
    /// Nodes for which commits that lost their place are kept here; each gets them as it links.
    var losersOf: Set<NodeID> = []
    /// Of how many of them peers were told.
    var losersTold: [NodeID: Int] = [:]
    /// When they had shown that all of that has come.
    var losersShown: [NodeID: Instant] = [:]
    var leaving = Leaving()
    var centres: Centres
    var keeping = KeyKeeping()
    /// Writes of this node's apps that wait for other nodes.
    var acknowledgements: Acknowledgements
    var rights = RightsSearch()
    /// What others want to know of this node's disk.
    var testimony = Testimony()
    /// Where an address that a peer tells may be; nil for anywhere.
    var networks: [IPNetwork]?
    var gateway = GatewayRole()
    var beacons: BeaconTimer
    /// When links are looked at next, where there are very many.
    private var nextLook = Instant(nanoseconds: 0)
    /// When a revoked node dials again.
    var nextAsk: Instant?
    var effects: [Effect] = []
    /// What was dropped, refused or late.
    package internal(set) var counters = EngineCounters()
    /// The changes of the mesh's secret, for peers that have not heard of them.
    private let secrets: [SecretDocument]

    /// Begins a node with no links.
    ///
    /// - Parameter seed: decides every choice by chance.
    package init(
        own: Certificate, membership: Membership, seeds: [Address], configuredSeeds: [Address] = [],
        secrets: [SecretDocument] = [], limits: EngineLimits = EngineLimits(),
        tuning: EngineTuning = EngineTuning(), dialling: DialPlan.Tuning = DialPlan.Tuning(),
        seed: UInt64, now: Instant
    ) {
        self.own = own
        centres = Centres(own: own)
        self.secrets = secrets
        self.seeds = SeedSelection(configured: configuredSeeds, proven: seeds)
        self.membership = membership
        self.limits = limits
        self.tuning = tuning
        entropy = SeededGenerator(seed: seed)
        linkPart = limits.bytesInFlight
        waits = LogWaits(limit: limits.logsHeld)
        reporting = Reporting(book: ReportBook(now: now))
        heardLogs = HeardLogs(limit: limits.logsHeard)
        beacons = BeaconTimer(now: now)
        acknowledgements = Acknowledgements(
            own: own.node, isCentral: own.ticket.isCentral, mesh: membership.identity.mesh)
        _ = names.claim(own)
        _ = tickets.claim(own)
        dials = DialPlan(
            own: own.node, seeds: seeds + configuredSeeds, tuning: dialling,
            entropy: SeededGenerator(seed: seed ^ 0x6469_616c), now: now)
    }

    /// Takes one input.
    ///
    /// - Returns: what to do, in order.
    package mutating func step(_ input: Input, at now: Instant) -> [Effect] {
        switch input {
        case .linkUp(let id, let peer, let origin): linkUp(id, peer, origin: origin, now: now)
        case .linkDown(let id, let reason): linkDown(id, reason, now: now)
        case .message(let id, let bytes): receive(id, bytes, now: now)
        case .progress(let id):
            progressed(id, now)
            noteTransfer(on: id, now)
        case .committed(let messages): for message in messages { committed(message, now) }
        case .ingested(let id, let ticket, let outcome):
            ingested(id, ticket, outcome: outcome, now: now)
        case .compared(let id, let session, let result):
            compared(id, session, result: result, now: now)
        case .chunk(let id, let messages, let rest): chunk(id, messages, rest: rest)
        case .certificate(let id, let card): certificate(id, card, now: now)
        case .revoked(let list): for revocation in list { heed(revocation, now) }
        case .fleet(let changes): apply(changes, now: now)
        case .heeded(let id, let isGood):
            if !isGood { strike(id, .revocations, now: now) }
        case .keepsLosers(let nodes): losersOf.formUnion(nodes)
        case .known(let nodes): for node in nodes { addMember(node, now) }
        case .datagram(let bytes, let host): membership.receive(bytes, from: host, now: now)
        case .shown(let id, let list): shown(id, list)
        case .heard(let node, let incarnation, let address):
            heard(node, incarnation, address: address, now: now)
        case .dialFailed(let address, let failure):
            dialFailed(address, failure, now: now)
            if failure.cause == .ownAddress { dialReachedSelf(at: address, now: now) }
        case .mayDial(let networks): self.networks = networks
        case .networkChanged:
            beacons.hurry(now: now)
            dials.hurry(now: now)
            for id in links.keys.sorted() { links[id]?.liveness.hurry(now: now) }
            nextLook = now
        case .handOver(let scopes, let isForced): handOver(scopes, isForced, now: now)
        case .drain: drain(now)
        case .stay: stay()
        case .leave: membership.declare(status: .left, now: now)
        case .sealed(let seal): self.seal(under: seal)
        case .keptKey(let id, let name):
            if let name, links[id] != nil { send(id, .deposited(name)) }
        case .foundKey(let id, let key): found(id, key, now: now)
        case .unlock(let node, let host): keeping.allow(node, host, now: now)
        case .acknowledge(let want): acknowledge(want, now)
        case .seekRights(let want): seekRights(want, now)
        case .transferred(let id): links[id]?.rightsWanted -= 1
        case .patienceEnded:
            perform(acknowledgements.tick(now: now))
            tickRights(now)
        case .measured(let id, let log, let end): measured(id, log, end: end)
        case .heardTwin: heardTwin(now)
        case .host(let state): reporting.host = state
        case .certificateExpiry(let time): reporting.certificateExpiry = time
        case .looked(let holdings): looked(holdings, now)
        case .downloading(let releases): gateway.downloading(releases, now: now)
        case .recalledDelivery(let logs):
            for log in logs { reporting.ledger.restore(log, now: now) }
        case .syncNow: for id in links.keys.sorted() { wantSync(id) }
        case .tick(let wall):
            look(atClock: wall, now)
            tick(now)
        }
        performMembership(now)
        defer { effects = [] }
        return effects
    }

    private mutating func committed(_ message: CommitsMessage, _ now: Instant) {
        noteSeen(message)
        for commit in message.commits { acknowledgements.wrote(commit.header) }
        push(message, from: nil, nil)
        advanced(message.log, to: message.through)
        track(message.log, to: message.through, from: nil, now)
        if message.scope == NamespacePolicy.scope { policiesCame() }
    }

    mutating func emit(_ effect: Effect) { effects.append(effect) }

    mutating func send(_ id: LinkID, _ message: LinkMessage) {
        links[id]?.liveness.sent(message)
        emit(.send(id, message))
    }

    mutating func close(_ id: LinkID, _ reason: CloseReason) {
        guard links[id] != nil else { return }
        counters.add(.linkClosed)
        emit(.close(id, reason: reason))
    }

    private mutating func tick(_ now: Instant) {
        tickLeaving(now)
        endCalls(now)
        perform(acknowledgements.tick(now: now))
        tickRights(now)
        if isRevoked {
            askAgain(now)
            return membership.tick(now)
        }
        steer(now)
        dial(now)
        trim(now)
        if let counter = beacons.due(
            siteSize: membership.siteSize, tuning, &entropy, now: now)
        {
            emit(.beacon(counter: counter))
        }
        membership.tick(now)
        tickReports(now)
        pollDelivery(now)
        guard links.count <= tuning.linksAtOnce || nextLook <= now else { return }
        nextLook = now.advanced(by: tuning.lookInterval)
        judgeClock(now)
        for id in links.keys.sorted() where leaving.isHandingOver || isDue(id, now) {
            keepAlive(id, now)
            graft(id, now)
            dropParked(id, now)
            if leaving.isHandingOver { wantSync(id) }
            syncIfDue(id, now)
        }
    }

    private mutating func heard(
        _ node: NodeID, _ incarnation: Incarnation, address: Address, now: Instant
    ) {
        guard node != own.node, !isRevoked, revoked[node] == nil else { return }
        // Whoever has the mesh's secret could have this server knock at other services.
        guard address.port >= limits.beaconPortMin || address.port == membership.presence.port
        else {
            return counters.add(.beaconPortRefused)
        }
        guard let id = link(to: node) else {
            dials.hear(node, incarnation, at: address, now: now)
            return dial(now)
        }
        // A linked node that moved has left a dead link behind; a replay has not, and costs a ping.
        let entry = BeaconTrail.Entry(address: address, incarnation: incarnation, at: now)
        if links[id]?.beacons.note(entry, limit: limits.beaconsHeard) == true {
            links[id]?.liveness.hurry(now: now)
            keepAlive(id, now)
        }
    }
}

// MARK: Links

extension Engine {
    private mutating func linkUp(
        _ id: LinkID, _ peer: LinkMachine.Peer, origin: LinkOrigin, now: Instant
    ) {
        guard mayLink(id, peer.certificate, origin: origin, now: now) else {
            // Whoever is turned away is not dialled again at once.
            if let address = origin.dialled {
                let reason =
                    own.isApproved
                    ? "the server at this address was rejected"
                    : "this server is waiting for approval"
                let failure = DialFailure(.certificateRefused, reason)
                dials.met(peer.certificate.node, at: address)
                dials.failed(address, failure, now: now)
            }
            return
        }
        guard isSamePartition(id, peer.certificate, origin: origin, now: now) else { return }
        if let address = origin.dialled { dialReached(peer.certificate, at: address, now: now) }
        guard links.count < limits.links else {
            counters.add(.linkOverLimit)
            return turnAway(id, peer.certificate, reason: .tooMany)
        }
        if let twin = link(to: peer.certificate.node), !resolve(id, origin, other: twin) { return }
        let peer = regrouped(peer)
        links[id] = LinkState(peer, origin, home: own.ticket.site, limits: limits, now: now)
        linkIndex.add(id, to: peer.certificate)
        resumeKeepAlive(id)
        exchanges[peer.certificate.node, default: Exchange(peer)].version = peer.version
        exchanges[peer.certificate.node]?.began(at: totals)
        share(with: id)
        // It may be back with another disk: it says anew what it holds.
        acknowledgements.forget(peer.certificate.node)
        join(id, peer.certificate, origin: origin, now: now)
        // Its own, and that of a node that has its ticket too.
        links[id]?.introductions.want(peer.certificate.node, atMost: 2)
        receive(id, certificate: peer.certificate.encoded)
        for change in secrets where change.secret.epoch > peer.epoch {
            send(id, .secret(change.encoded))
        }
        if leaving.isLeaving { send(id, .leaving(true)) }
        if links[id]?.isMetered == true { send(id, .metered) }
        offerLosers(id, now)
        tellReports(to: id, now)
        // The neighbours hear at once that there is a link, before they compare over one of theirs.
        if links[id]?.site != own.ticket.site { announceUplink(now) }
        if origin.dialled != nil { beginSync(id, now) }
    }

    mutating func linkDown(_ id: LinkID, _ reason: CloseReason, now: Instant) {
        calls[id] = nil
        guard let link = links.removeValue(forKey: id) else { return }
        linkIndex.remove(id, to: link.peer.certificate)
        testimony.forget(id)
        if !link.losers.isResting { losersShown[link.node] = nil }
        exchanges[link.node]?.ended(at: totals)
        share()
        emit(.note(.linkEnded(with: link.peer.certificate, reason), id))
        learnKeepAlive(from: link, reason, now: now)
        for beacon in link.beacons.entries where now.since(beacon.at) < tuning.beaconTrust {
            dials.hear(link.node, beacon.incarnation, at: beacon.address, now: now)
        }
        // A peer that knows another node by this one's ticket closes every link at once.
        if !tickets.doubles.isEmpty, let address = link.origin.dialled,
            tickets.doubles.values.contains(where: { $0.first.node == own.node }),
            now.since(link.since) < tuning.shortLink
        {
            dials.failed(
                address,
                DialFailure(.certificateRefused, "another server joined with this server's ticket"),
                now: now)
        }
        part(link, now)
    }

    private mutating func receive(_ id: LinkID, _ bytes: [UInt8], now: Instant) {
        guard links[id] != nil else {
            if !hear(call: id, bytes, now) { counters.add(.messageLate) }
            return
        }
        links[id]?.liveness.heard(now: now)
        if let node = links[id]?.node { membership.heard(node, now: now) }
        let message: LinkMessage
        do throws(WireError) { message = try LinkMessage(decoding: bytes) } catch {
            counters.add(.messageMalformed)
            return close(id, .malformed(.message, error))
        }
        switch message {
        case .ping(let number):
            send(id, .pong(number))
            sendClock(to: id, now)
        case .pong(let number): receive(id, pong: number, now)
        case .goodbye:
            links[id]?.isLeaving = true
            close(id, .goodbye)
        case .syncTurn(let turn): receive(id, turn: turn, now)
        case .syncAnswer(let turn): receive(id, answer: turn, now)
        case .syncEnd: receiveEnd(id, now)
        case .syncPlease: wantSync(id)
        case .commits(let bytes): receive(id, commits: bytes, now)
        case .credit(let count):
            links[id]?.credit.returned(Int(count))
            links[id]?.asking?.progressed(now: now)
            pump(id)
        case .certificate(let bytes): receive(id, certificate: bytes)
        case .wantCertificate(let node): show(id, node)
        case .revocation(let bytes): receive(id, revocation: bytes)
        case .datagramKey(let key):
            if let node = links[id]?.node { membership.keyed(node, sends: key, receives: nil) }
        case .rumours(let bytes): receive(id, rumours: bytes, now)
        case .have(let log, let through): hear(id, log, through: through, now: now)
        case .prune: prune(id)
        case .graft: links[id]?.branch.grafted()
        case .clock(let theirs):
            if let ours = clock.wall(now: now) {
                links[id]?.liveness.clock(theirs, ours: ours)
            }
        case .secret(let bytes): receive(id, secret: bytes)
        case .window(let count):
            links[id]?.credit.told(Int(count))
            pump(id)
        case .leaving(let isToLeave): links[id]?.isToLeave = isToLeave
        case .deposit(let key): receive(id, deposit: key)
        case .deposited(let name): receive(id, deposited: name)
        case .wantKey(let name): receive(id, wantKey: name)
        case .want(let bytes): receive(id, want: bytes)
        case .holding(let bytes): receive(id, holding: bytes, now)
        case .rights(let bytes): receive(id, rights: bytes)
        case .report(let age, let bytes): receive(id, report: bytes, age: age, now)
        case .meteredReport(let age, let bytes):
            receive(id, report: bytes, age: age, isMetered: true, now)
        case .metered: links[id]?.meter()
        case .delivered(let positions): receive(id, delivered: positions, now)
        case .referral(let certificates): receive(id, referral: certificates, now)
        case .backfill(let log, let range): receive(id, backfill: log, in: range)
        // The root document is settled before a link is one.
        case .root, .key, .noKey, .relay, .unknown: counters.add(.messageUnknown)
        }
    }
}
