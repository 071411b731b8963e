// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshDiscovery
internal import MeshLink
package import MeshMembership
package import MeshReplication
package import MeshTrust

/// A server's protocols as one value: `step` takes an input and the time, and returns effects.
///
/// The engine has no socket, clock, disk or randomness of its own. Its caller performs the effects,
/// and feeds their results back as inputs. The same random seed and inputs give the same effects,
/// so the server and the simulator run the same code.
///
/// Each component below keeps its state private and appends its effects to an `Output`. The engine
/// routes every input to the components that it concerns, and fixes their order. Start with
/// `Replicator` to see how a commit reaches a neighbour and how a network partition heals.
///
/// Servers are grouped into sites, and a server's *neighbours* are the others of its site. Each
/// site elects one server, its *gateway*, to carry the WAN traffic to the central servers.
///
/// It is copyable only because the compiler takes minutes to check a noncopyable type of this size.
package struct Engine {
    /// A seed (bootstrap) address is reported as down after this many failed dials in a row.
    package static let seedFailuresMax: Int = 3

    // Members, links and topology.
    package private(set) var membership: Membership
    private var links: LinkTable
    private var keepAlive: KeepAlive
    private var topology: Topology
    private var beacons: BeaconTimer
    private var departure: Departure = Departure()

    // Who is trusted.
    private(set) var roster: Roster
    private var enrolment: Enrolment
    private var credentials: CredentialExchange
    private var escrow: KeyEscrow = KeyEscrow()

    // Records, and where they are durable.
    private var replicator: Replicator
    private var acks: AckExchange
    private var delivery: DeliveryTracker = DeliveryTracker()
    /// Asks peers for what a write needs: `rights` (a share of a bounded counter) to be applied, or
    /// a `fence` (their promise never to apply it) to be refused for good.
    private var negotiator: WriteNegotiator

    // Health.
    private var clock: ClockMonitor = ClockMonitor()
    private var selfCheck: SelfCheck
    private var reportGossip: ReportGossip

    private let tuning: EngineTuning
    private var random: SeededGenerator
    private var out: Output = Output()
    /// With more than `linksPerTickMax` links, their timers are not checked before this time.
    private var nextLinkScan: Instant = Instant(nanoseconds: 0)

    /// Creates an engine without links. `seeds` and `configuredSeeds` are bootstrap addresses,
    /// while `seed` determines every random choice.
    package init(
        own: Certificate, membership: Membership, seeds: [Address], configuredSeeds: [Address] = [],
        secrets: [SecretDocument] = [], limits: EngineLimits = EngineLimits(),
        tuning: EngineTuning = EngineTuning(), dialling: DialPlan.Tuning = DialPlan.Tuning(),
        seed: UInt64, now: Instant
    ) {
        (self.membership, self.tuning, random) = (membership, tuning, SeededGenerator(seed: seed))
        links = LinkTable(own: own, limits: limits)
        keepAlive = KeepAlive(limits: limits, tuning: tuning)
        // The constant ("dial" in ASCII) gives the dialler a random sequence of its own.
        let plan = DialPlan(
            own: own.node, seeds: seeds + configuredSeeds, tuning: dialling,
            entropy: SeededGenerator(seed: seed ^ 0x6469_616c), now: now)
        let selection = SeedSelection(configured: configuredSeeds, proven: seeds)
        topology = Topology(own: own, seeds: selection, plan: plan, limits: limits, tuning: tuning)
        beacons = BeaconTimer(now: now)
        roster = Roster(own: own, limits: limits)
        enrolment = Enrolment(own: own, limits: limits, tuning: tuning)
        credentials = CredentialExchange(secretChanges: secrets, limits: limits)
        replicator = Replicator(limits: limits, tuning: tuning)
        acks = AckExchange(own: own, identity: membership.identity, seed: ~seed)
        negotiator = WriteNegotiator(own: own, limits: limits)
        selfCheck = SelfCheck(tuning: tuning)
        reportGossip = ReportGossip(own: own.node, now: now)
    }

    /// Takes one input, and returns the effects that the caller must perform, in order.
    package mutating func step(_ input: Input, at now: Instant) -> [Effect] {
        route(input, now)
        acks.advance(after: input, links: links, replicator: &replicator, now: now, &out)
        if topology.fillSource.phase != .over { chooseFillSource(now) }
        for effect in membership.takeEffects() { perform(effect, now) }
        let effects: [Effect] = reportGossip.addingHeldReports(to: out.takeEffects(), now: now)
        // Show each sent message to `keepAlive`, and each request to store commits to `gateway`.
        for effect in effects {
            keepAlive.observe(effect, sender: replicator.sender, now: now)
            if case .ingest = effect { topology.gateway.ingestSubmitted() }
        }
        return effects
    }

    private mutating func route(_ input: Input, _ now: Instant) {
        switch input {
        case .tick(let wall): tick(wall: wall, now)
        case .linkUp(let id, let peer, let origin): linkUp(id, peer, origin: origin, now: now)
        case .linkDown(let id, let reason): linkDown(id, reason, now: now)
        case .message(let id, let bytes): receive(bytes, on: id, now)
        case .progress(let id): if let link = links[id] { didTransferBytes(on: link, now) }
        case .tunnel(let id, let event): topology.tunnels.handle(event, at: id, &out)
        case .datagram(let bytes, let host): membership.receive(bytes, from: host, now: now)
        case .beaconReceived(let node, let incarnation, let address, let cost):
            receive(
                .init(address: address, incarnation: incarnation, at: now, cost: cost), of: node)
        case .dialFailed, .dialAvoided, .mayDial, .listening:
            topology.dialler.handle(input, links: links, membership: &membership, now: now, &out)
        case .networkChanged: networkChanged(now)
        case .pingNeighbours: membership.pingNeighbours(now: now)

        case .committed(let messages): for message in messages { didCommit(message, now) }
        case .ingested(let id, let request, let result):
            didIngest(request, result, on: id, now: now)
        case .syncComputed(let id, let session, let result):
            didComputeSync(session, result, on: id, now: now)
        case .streamRead(let id, let page, let rest):
            if let link = links[id] { replicator.send(page: page, rest: rest, to: link, &out) }
        case .syncNow, .hasLosingCommits, .awaitScopes, .refreshScopes:
            replicator.handle(input, links: links, now: now)
        case .acknowledge, .commitFound, .pageRead, .listingChecked, .syncWith:
            acks.handle(input, links: links, isDeparting: departure.isDeparting, now: now, &out)
        case .seekRights, .rightsChanged, .rightsTransferred, .fence, .fenceDecided, .stopping,
            .counterScopesListed:
            negotiator.handle(input, routes: routes, shards: shards, now: now, &out)
        case .writeTimerFired: expireWrites(now)
        case .restoredConfirmations(let logs): delivery.restore(logs, now: now)

        case .knownNodes(let nodes): for node in nodes { restore(node, now) }
        case .certificateVerified(let id, let certificate): didVerify(certificate, on: id, now)
        case .certificatesFound(let id, let list) where links[id] != nil:
            credentials.found(list, for: id, &out)
        case .certificatesFound(let id, let list): enrolment.found(list, for: id, &out)
        case .revoked(let revocations): for revocation in revocations { apply(revocation, now) }
        case .revocationVerified(let id, let isValid):
            if !isValid { links.punish(id, for: .forgery(.revocations), now: now, &out) }
        case .fleetChanged(let changes): apply(changes, now)
        case .encrypted, .keyEscrowed, .escrowedKeyFound, .unlock:
            escrow.handle(input, links: links, now: now, &out)

        case .handOver(let scopes, let isForced):
            departure.handOver(
                scopes, isForced: isForced, deadline: now.advanced(by: tuning.handOverMax),
                links: links, replicator: &replicator, &out)
        case .drain: drain(now)
        case .cancelDeparture: departure.cancel(links: links, &out)
        case .leave: membership.declare(status: .left)

        case .cloneBeaconReceived, .cloneDetected:
            // Another process has this node's key. Send a beacon soon so that it notices too,
            // because until then its health reports overwrite this server's.
            if selfCheck.cloneDetected(now: now) { beacons.expedite(now: now) }
        case .hostState(let state): selfCheck.host = state
        case .maintenance(let fact): if selfCheck.update(fact) { publishReport(now) }
        case .storeCounted(let counts): didCountRecords(counts, now)
        case .downloading(let releases): topology.gateway.downloading(releases, now: now)
        }
    }

    private mutating func receive(_ bytes: [UInt8], on id: LinkID, _ now: Instant) {
        guard let link = links[id] else { return enrolment.receive(bytes, on: id, &out) }
        membership.recordTraffic(link.node, now: now)
        do throws(PeerFault) {
            try route(PeerFault.decode(bytes, with: LinkMessage.init(decoding:)), on: link, now)
        } catch {
            links.punish(id, for: error, now: now, &out)
        }
    }

    private mutating func route(
        _ message: LinkMessage, on link: Link, _ now: Instant
    ) throws(PeerFault) {
        let id: LinkID = link.id
        keepAlive.received(message, on: id, now: now)
        switch message {
        case .commits, .credit, .window, .backfill, .have, .prune, .graft, .syncPlease, .syncTurn,
            .syncAnswer, .syncEnd, .barrierPassed:
            let action = try replicator.receive(message, on: link, own: links.own, now: now, &out)
            performSync(action, on: link, now)
        case .ackRequest, .ack, .probe, .probeReply, .barrierWanted:
            try acks.receive(
                message, on: link, links: links, roster: roster, membership: membership,
                isDeparting: departure.isDeparting, isStoring: !replicator.receiver.isIdle(id),
                credentials: &credentials, now: now, &out)
        case .rights, .routedRights, .fence, .fenced, .stopping, .acceptsRights, .catchingUp,
            .centreConfirmed:
            try negotiator.receive(
                message, on: link, routes: routes, roster: roster, selfCheck: selfCheck,
                inclusions: &replicator.inclusions, now: now, &out)
        // `delivered` says how far the centre has stored some logs. The gateway sends an empty one
        // to signal that its WAN link is busy but working.
        case .delivered(let positions) where positions.isEmpty && link.isSameSite:
            topology.gateway.receiveBusySignal(from: link.node, now: now)
        case .delivered(let positions):
            let confirmed: [LogName] = delivery.receive(
                positions, on: link, seen: replicator.broadcast.seen, links: links,
                isLargeSite: membership.isLargeSite, &out)
            topology.gateway.centreConfirmed(confirmed, now: now)

        case .ping(let number):
            out.send(.pong(number), to: id)
            clock.didAnswerPing(on: link, own: links.own, keepAlive: keepAlive, now: now, &out)
        // On a multiplexed link, pings overtake commits unless they have this reserved number.
        case .pong(LinkMessage.orderedPing) where link.isMultiplexed:
            replicator.receiveOrderedPong(on: link, now: now)
        case .pong(let number):
            keepAlive.receive(pong: number, on: link, membership: &membership, now: now, &out)
            if !link.isMultiplexed { replicator.receiveOrderedPong(on: link, now: now) }
        case .clock(let time): clock.receive(time, on: link, &keepAlive, in: membership, now: now)
        case .metered:
            links.markMetered(link)
            keepAlive.markMetered(link)
        case .tunnel(let frame): topology.tunnels.receive(frame, on: link, links: links, &out)
        case .goodbye: links.receiveGoodbye(on: link, &out)
        case .leaving(let isDeparting): links.setDeparting(id, isDeparting)
        case .referral(let certificates) where link.isCentral:
            linkDown(id, .otherShard, now: now)
            topology.follow(referral: certificates, on: link, now: now, &out)

        case .addresses(let node, let list):
            topology.dialler.receive(
                list, of: node, on: link, links: &links, membership: membership, now: now, &out)
        case .datagramKey(let key): membership.setKeys(link.node, sends: key, receives: nil)
        case .rumours(let bytes): try membership.receive(gossip: bytes, from: link.node, now: now)
        case .report(let age, let bytes), .meteredReport(let age, let bytes):
            let isMetered: Bool = if case .meteredReport = message { true } else { false }
            try reportGossip.receive(
                bytes, age: age, isMetered: isMetered, on: link, links: links, keepAlive: keepAlive,
                membership: membership, now: now, &out)

        case .certificate, .wantCertificate, .revocation, .secret:
            credentials.receive(message, on: id, &out)
        case .deposit, .deposited, .wantKey:
            escrow.receive(message, on: link, own: links.own, membership: membership, &out)
        // These belong to other phases, such as the handshake or `KeySearch` at startup.
        case .root, .key, .noKey, .referral, .relay, .unknown: out.count(.messageUnknown)
        }
    }

    private mutating func tick(wall: UInt64, _ now: Instant) {
        clock.read(wall: wall, links: links, keepAlive: &keepAlive, now: now, &out)
        departure.tick(links: links, now: now, &out)
        enrolment.closeExpired(now: now, &out)
        expireWrites(now)
        if isRevoked {
            topology.dialler.dialWhileRevoked(random: &random, now: now, &out)
            return membership.tick(now)
        }
        // Replication pauses after a store error, and the store counts as failed until it resumes.
        let isPaused: Bool = replicator.tick(isDiskFailing: selfCheck.isDiskFailing, now: now, &out)
        if isPaused || selfCheck.isDiskFull { topology.gateway.storeFailed(now: now) }
        maintainTopology(now)
        if let counter = beacons.due(siteSize: membership.siteSize, tuning, &random, now: now) {
            out.emit(.beacon(counter: counter))
        }
        membership.tick(now)
        // A health report normally waits for the store to count its records. A failing disk may
        // never finish that, so the report then goes out at once.
        let isCounting: Bool = reportGossip.requestCounts(now: now, &out)
        if selfCheck.isReportDue || (isCounting && selfCheck.host.diskCondition != .working) {
            publishReport(now)
        }
        delivery.poll(
            links: links, gateway: membership.gateway, isRevoked: { roster.isRevoked($0) },
            replicator: &replicator, keepAlive: &keepAlive, now: now, &out)
        guard links.count <= tuning.linksPerTickMax || nextLinkScan <= now else { return }
        nextLinkScan = now.advanced(by: tuning.linkScanInterval)
        clock.evaluate(links: links, keepAlive: &keepAlive, membership: membership, now: now, &out)
        for id in links.ids {
            let isDue: Bool = keepAlive.isDue(id, now: now) || replicator.isDue(id, now: now)
            if isDue || departure.isHandingOver, let link = links[id] { tick(link, now) }
        }
    }

    private mutating func tick(_ link: Link, _ now: Instant) {
        checkLiveness(of: link, now)
        guard let liveness = keepAlive[link.id] else { return }
        let action = replicator.expire(
            on: link.id, liveness: liveness, credentials: &credentials, now: now, &out)
        performSync(action, on: link, now)
        if departure.isHandingOver { replicator.requestRound(link.id) }
        performSync(
            replicator.pollRound(on: link.id, liveness: liveness, now: now, &out), on: link, now)
    }

    // MARK: Records

    private mutating func didCommit(_ message: CommitsMessage, _ now: Instant) {
        acks.requester.didCommit(message)
        replicator.committed(message, links: links, isLargeSite: membership.isLargeSite, &out)
        delivery.extend(message.log, to: message.through, own: links.own, now: now)
    }

    /// Takes the store's result for a peer's commits. Their link may have closed in the meantime.
    private mutating func didIngest(
        _ request: IngestRequest, _ outcome: IngestOutcome, on id: LinkID, now: Instant
    ) {
        let (message, link) = (request.message, links[id])
        topology.gateway.ingestCompleted(
            in: message.scope, madeProgress: outcome.madeProgress, now: now)
        replicator.didStore(message, outcome: outcome, from: id, links: links, now: now, &out)
        acks.didStore(message, outcome: outcome, isDeparting: departure.isDeparting, now: now, &out)
        if outcome.madeProgress { negotiator.storedRecords(in: message, routes: routes, &out) }
        delivery.didStore(message.log, outcome, from: id, links: links, now: now)
        let isFinished: Bool = replicator.finishIngest(
            request, outcome: outcome, from: id, links: links, isLargeSite: membership.isLargeSite,
            credentials: &credentials, now: now, &out)
        guard isFinished else { return }
        if let fault = outcome.forgery(in: message) { links.punish(id, for: fault, now: now, &out) }
        if let link { performSync(replicator.finishRound(id, &out), on: link, now) }
    }

    /// Takes the store's result for one step of an anti-entropy round.
    private mutating func didComputeSync(
        _ session: SyncSession, _ result: SyncStepResult, on id: LinkID, now: Instant
    ) {
        guard let link = links[id] else { return }
        if case .refused(let refusal) = result {
            return links.punish(id, for: .violation(.sync(refusal), .syncRefused), now: now, &out)
        }
        acks.mutual.compared(result, of: session, on: id)
        let isInSync: Bool = replicator.evaluate(result, of: session, on: link, now: now)
        if isInSync {
            topology.gateway.centreConfirmed(
                delivery.provenInSync(id, links: links, &out), now: now)
            departure.provenInSync(with: link, own: links.own, &out)
        }
        let next = replicator.advanceRound(result, of: session, on: link, isInSync: isInSync, &out)
        performSync(next, on: link, now)
        replicator.sendMore(link, &out)
    }

    private mutating func performSync(_ action: AntiEntropy.Action?, on link: Link, _ now: Instant)
    {
        switch action {
        case nil: break
        case .idle: replicator.scheduleNextRound(on: link, random: &random, now: now)
        // This WAN link will be closed in favour of the gateway's, so skip anti-entropy on it.
        case .initiate where !link.isSameSite && reliesOnGateway(now): break
        case .initiate where topology.fillSource.holdsBack(link): checkLiveness(of: link, now)
        case .initiate, .respond:
            let opening: SyncMessage? = if case .respond(let first) = action { first } else { nil }
            delivery.roundBegan(on: link, own: links.own)
            acks.mutual.roundBegan(on: link.id)
            replicator.beginRound(on: link, answering: opening, links: links, now: now, &out)
        }
    }

    private var shards: ShardTopology { topology.shards }
    private var routes: RightsRoutes { RightsRoutes(links: links, membership: membership) }

    private mutating func expireWrites(_ now: Instant) {
        acks.requester.tick(links: links, now: now, &out)
        negotiator.tick(routes: routes, replicator: &replicator, now: now, &out)
    }

    // MARK: Links

    private mutating func linkUp(
        _ id: LinkID, _ peer: LinkMachine.Peer, origin: LinkOrigin, now: Instant
    ) {
        guard accepts(id, peer.certificate, origin: origin, now: now) else { return }
        let link: Link = links.add(id, peer, origin: origin, now: now)
        keepAlive.add(link, now: now)
        clock.add(link, links: links, now: now, &out)
        replicator.add(link, links: links, now: now, &out)
        acks.requester.linkUp(link.node)
        delivery.add(link)
        negotiator.add(link, &out)
        admit(link.certificate, now)
        membership.setKeys(link.node, sends: nil, receives: origin.datagramKey)
        roster.sendRevocations(to: link, membership: membership, &out)
        out.send(.datagramKey(origin.datagramKey), to: id)
        escrow.sendOwnKey(with: link, own: links.own, &out)
        membership.linked(link.node, host: origin.host, now: now)
        topology.dialler.linkUp(link, &out)
        credentials.add(link, &out)
        if departure.isDeparting { out.send(.leaving(true), to: id) }
        if link.isMetered { out.send(.metered, to: id) }
        replicator.offerLosingCommits(to: link, now: now, &out)
        reportGossip.sendAll(to: link, membership: membership, now: now, &out)
        // Announce a WAN link at once, before neighbours start anti-entropy on their own WAN links.
        if !link.isSameSite { topology.announce(links, keepAlive, to: &membership, now: now) }
        if origin.isOutgoing { performSync(.initiate, on: link, now) }
    }

    /// Decides whether a new connection becomes a link. If it does not, the component that refused
    /// it has already closed it or taken it over.
    private mutating func accepts(
        _ id: LinkID, _ peer: Certificate, origin: LinkOrigin, now: Instant
    ) -> Bool {
        if roster.rejectIfRevoked(id, peer: peer, &out)
            || enrolment.takeIfUnapproved(id, peer: peer, origin: origin, now: now, &out)
            || roster.rejectIfTicketUsed(id, peer: peer, &out)
        {
            topology.dialler.rejected(peer.node, origin: origin, now: now)
            return false
        }
        let admission: LinkTable.Admission = topology.admit(
            id, peer: peer, origin: origin, isDraining: departure.isDraining, links: &links,
            keepAlive: &keepAlive, membership: membership, enrolment: &enrolment, now: now, &out)
        if case .replaces(let old) = admission { discardState(of: old) }
        return admission != .rejected
    }

    private mutating func linkDown(_ id: LinkID, _ reason: CloseReason, now: Instant) {
        enrolment.closed(id)
        guard let link = links.remove(id) else { return }
        replicator.linkDown(link, keepAlive: keepAlive, links: links, now: now, &out)
        out.emit(.log(.linkEnded(with: link.certificate, reason), id))
        keepAlive.linkDown(link, reason: reason, now: now, &out)
        topology.dialler.linkDown(link, isTicketShared: roster.isOwnTicketShared, now: now)
        keepAlive.reportEnd(of: link, to: &membership, now: now)
        discardState(of: id)
    }

    private mutating func discardState(of id: LinkID) {
        keepAlive.remove(id)
        acks.remove(id)
        topology.remove(id, &out)
        credentials.remove(id)
        escrow.remove(id)
        replicator.remove(id)
        delivery.remove(id)
        negotiator.remove(id)
        reportGossip.remove(id)
    }

    private mutating func didTransferBytes(on link: Link, _ now: Instant) {
        keepAlive.receivedBytes(on: link.id, now: now)
        replicator.receivedBytes(on: link.id, now: now)
        membership.recordTraffic(link.node, now: now)
        guard link.isCentral, !links.own.ticket.isCentral,
            replicator.sender.recordsInFlight(link.id) > 0 || replicator.isSyncing(link.id)
                || selfCheck.isBehindCentre
        else { return }
        topology.gateway.signalBusyWAN(links: links, now: now, &out)
    }

    private mutating func checkLiveness(of link: Link, isUrgent: Bool = false, _ now: Instant) {
        if isUrgent { keepAlive.expedite(link.id, now: now) }
        let ping = keepAlive.check(link, membership: &membership, random: &random, now: now, &out)
        if let ping { replicator.ping(link, number: ping, now: now, &out) }
    }

    // MARK: Topology

    /// Whether this server leaves the links to other sites to the gateway.
    private func reliesOnGateway(_ now: Instant) -> Bool {
        !escrow.needsCentre && (tuning.ownUplinkUntil ?? now) <= now
            && topology.gateway.reliesOnGateway(
                links: links, keepAlive: keepAlive, membership: membership, plan: topology.plan,
                now: now)
    }

    private mutating func maintainTopology(_ now: Instant) {
        topology.gateway.hasClone = hasClone(now)
        if topology.gateway.isCheckDue(now: now) { checkGateway(now) }
        topology.maintainUplink(
            links: links, keepAlive: keepAlive, membership: &membership, now: now, &out)
        if reliesOnGateway(now) {
            GatewayRole.closeWANLinks(
                links, membership: membership, isDiskFailing: selfCheck.isDiskFailing, &out)
        }
        dial(now)
        topology.dialler.closeSurplusLink(
            links: links, membership: membership, isBusy: { replicator.isSyncing($0) }, now: now,
            &out)
    }

    private mutating func checkGateway(_ now: Instant) {
        if selfCheck.host.diskCondition != .working { topology.gateway.storeFailed(now: now) }
        let expected = GatewayRole.Expectations(
            centralServers: shards.servingOwnSite, reports: reportGossip, lag: selfCheck.lag,
            ledger: receivesConfirmations ? delivery.ledger : nil)
        topology.gateway.check(
            expected, links: links, keepAlive: keepAlive, membership: &membership,
            plan: topology.plan, reports: reports, names: roster.names, now: now, &out)
    }

    private mutating func dial(_ now: Instant) {
        guard topology.plan.mayBeDue(now: now) else { return }
        topology.dial(
            reliesOnGateway: reliesOnGateway(now), isDraining: departure.isDraining, links: links,
            membership: membership, roster: roster, now: now, &out)
    }

    private mutating func chooseFillSource(_ now: Instant) {
        let released: [Link] = topology.chooseFillSource(
            links: links, keepAlive: keepAlive, credentials: credentials, replicator: replicator,
            membership: &membership, now: now)
        for link in released { tick(link, now) }
    }

    private mutating func receive(_ beacon: BeaconHistory.Entry, of node: NodeID) {
        guard node != links.own.node, !isRevoked, !roster.isRevoked(node) else { return }
        let link: Link? = links.link(to: node)
        let result = topology.dialler.receive(
            beacon: beacon, of: node, link: link, ownPort: membership.presence.port, &out)
        if result == .scheduled { dial(beacon.at) }
        if result == .moved, let link { checkLiveness(of: link, isUrgent: true, beacon.at) }
    }

    private mutating func networkChanged(_ now: Instant) {
        beacons.expedite(now: now)
        topology.dialler.networkChanged(now: now)
        for id in links.ids { keepAlive.expedite(id, now: now) }
        nextLinkScan = now
    }

    // MARK: Members

    private mutating func perform(_ effect: MembershipEffect, _ now: Instant) {
        switch effect {
        case .datagram(let address, let bytes): out.emit(.datagram(address: address, bytes))
        case .ping(let node):
            if let link = links.link(to: node) { checkLiveness(of: link, isUrgent: true, now) }
        case .gossip(let node, let gossip):
            if let link = links.link(to: node) { out.send(.gossip(gossip), to: link.id) }
        case .wantCertificate(let node, let source):
            guard let link = links.link(to: source) else { return }
            credentials.requestCertificate(of: node, on: link.id, &out)
        case .advertised(let id, let address):
            topology.dialler.addGossiped(id, at: address, now: now, &out)
        case .dial(let node): topology.dialler.probe(node, membership: &membership, now: now)
        case .changed(let node, let state):
            roster.memberChanged(node, to: state, presence: membership.member(node)?.presence, &out)
            reportGossip.memberChanged(node, to: state)
            topology.memberChanged(node, in: &membership, links: links, now: now, &out)
            negotiator.memberChanged(node, in: membership, roster: roster, shards: shards, &out)
            // Close the link to an unreachable member now, instead of waiting for it to time out.
            if state == .away, let link = links.link(to: node) { out.close(link, .peerUnreachable) }
        }
    }

    private mutating func restore(_ stored: KnownNode, _ now: Instant) {
        guard stored.certificate.node != links.own.node else { return }
        roster.restoreEarlierTickets(of: stored, &out)
        admit(stored.certificate, now)
        topology.dialler.restore(stored.certificate.node, at: stored.address, now: now)
        reportGossip.restore(stored, mesh: membership.identity.mesh, now: now)
        roster.restoreAbsence(of: stored, in: &membership, now: now)
    }

    private mutating func didVerify(_ certificate: Certificate?, on id: LinkID, _ now: Instant) {
        credentials.verified(certificate, on: id, &out)
        guard let certificate else {
            return links.punish(id, for: .forgery(.certificates), now: now, &out)
        }
        admit(certificate, now)
        replicator.certificateVerified(of: certificate.node, on: id, &out)
    }

    private mutating func admit(_ certificate: Certificate, _ now: Instant) {
        let node: NodeID = certificate.node
        guard node != links.own.node else { return }
        enrolment.admitted(node)
        if roster.admit(certificate, to: &membership, now: now, &out) {
            topology.shards.admit(certificate)
            topology.memberChanged(node, in: &membership, links: links, now: now, &out)
            roster.assignName(certificate, in: &membership, now: now)
        }
        negotiator.memberChanged(node, in: membership, roster: roster, shards: shards, &out)
    }

    private mutating func apply(_ revocation: Revocation, _ now: Instant) {
        replicator.resume(after: .revocation, &out)
        roster.apply(revocation, links: links, membership: &membership, now: now, &out)
    }

    private mutating func apply(_ changes: FleetState, _ now: Instant) {
        guard let previous = links.merge(changes) else { return }
        replicator.fleetChanged(since: previous, links: &links, now: now)
        topology.dialler.fleetChanged(
            since: previous, links: links, membership: membership, now: now, &out)
    }

    /// Sends all sites to other central servers, so that this one confirms no further record.
    private mutating func drain(_ now: Instant) {
        departure.drain()
        for link in links.sorted {
            let isOpen: Bool = Departure.drain(link, shards: shards, replicator: &replicator, &out)
            if !isOpen { linkDown(link.id, .otherShard, now: now) }
        }
    }

    // MARK: Reports

    private mutating func didCountRecords(_ counts: StoreCounts, _ now: Instant) {
        reportGossip.didCountRecords(counts, now: now)
        acks.responder.didCount(corruptionEvents: counts.corruptionEvents)
        replicator.proveForPurging(counts.purgedScopes, links: links, now: now)
        if let request = takeUnsaved(now: now) { out.request(request) }
        selfCheck.compareCounts(
            counts, reports: reports, progress: replicator.progress, links: links,
            membership: membership, now: now, &out)
        publishReport(now)
    }

    private mutating func publishReport(_ now: Instant) {
        guard selfCheck.mayReport else { return }
        let content: ServerReport.Content = selfCheck.content(
            unsent: unsent(now: now), centre: centreReach(now: now), clock: clock.host,
            plan: topology.plan, links: links, membership: membership, now: now)
        selfCheck.isReportDue = !reportGossip.publish(
            content, links: links, keepAlive: keepAlive, membership: membership, now: now, &out)
    }

    /// The request that stores new reports and confirmations for the next start, if any are due.
    package mutating func takeUnsaved(now: Instant, isStopping: Bool = false) -> StoreRequest? {
        let reports = reportGossip.takeUnsaved(now: now, isStopping: isStopping)
        let ends: [LogName: UInt64] = delivery.takeUnsaved(now: now, isStopping: isStopping)
        return reports.isEmpty && ends.isEmpty ? nil : .saveReports(reports, delivered: ends)
    }

    private var receivesConfirmations: Bool { !links.own.ticket.isCentral }
}

// MARK: State for operators and checks

extension Engine {
    package var counters: EngineCounters { out.counters }
    package var pausedLogs: PausedLogs { replicator.receiver.pausedLogs }
    package var reports: ReportTable { reportGossip.table }
    /// Every address that was ever scheduled for dialling.
    package var addresses: [DialPlan.Target] { topology.plan.known }
    /// What anti-entropy has shown of every node that was ever linked.
    package var syncStates: [NodeID: PeerSyncState] { replicator.progress.all }
    package var syncHistories: [NodeID: SyncHistory] { replicator.recorder.histories }
    package var mutualProgress: [NodeID: MutualProgress] { acks.mutual.progress }
    package var inclusions: Inclusions { replicator.inclusions }
    /// The sites that reach the centre through this server.
    package var carriedSites: [String] { topology.tunnels.carriedSites }
    package var partitions: ShardMap { shards.map }
    /// Whether this server is revoked, in which case it keeps no links.
    package var isRevoked: Bool { roster.isSelfRevoked }
    package var reusedTickets: [TicketReuse] { roster.reusedTickets }
    /// How many servers hold this server's encryption key; nil if its records are not encrypted.
    package var keyHolders: (count: Int, isWithCentre: Bool)? { escrow.holders }
    package var missing: [Scope: PendingRecords] { selfCheck.missing }
    /// How far the right time is ahead of this host's clock; nil unless that clock is wrong.
    package var clockError: Duration? { clock.host.verdict.error }

    package var peers: [PeerStatus] {
        links.unordered.sorted { $0.node < $1.node }
            .map { PeerStatus($0, liveness: keepAlive[$0.id], replicator: replicator) }
    }

    /// The name of a limit that is exceeded, which is a bug; nil if all limits hold.
    package var brokenLimit: String? {
        if links.isOverLimit || enrolment.isOverLimit { return "links" }
        if let limit = replicator.brokenLimit { return limit }
        return credentials.isOverLimit ? "certificates" : nil
    }

    /// The linked peers that have not answered a ping in time.
    package func overdue(at now: Instant) -> Set<NodeID> {
        Set(links.unordered.filter { keepAlive.isOverdue($0.id, now: now) }.map(\.node))
    }

    /// The node that has taken over a certificate's name with a later ticket, if any has.
    package func successor(of old: Certificate) -> NodeID? { roster.names.successor(of: old) }

    package var approvals: ApprovalQueue { enrolment.approvals }

    /// The servers that want a key which only an operator may release.
    package func lockedServers(_ now: Instant) -> [LockedServer] { escrow.lockedServers(now: now) }

    /// Whether another process runs with this node's key, for example from a cloned disk.
    package func hasClone(_ now: Instant) -> Bool { selfCheck.hasClone(now: now) }

    /// This host's clock and what peers say of it; nil before the first tick.
    package func clockReading(now: Instant) -> ClockReading? { clock.reading(now: now) }

    /// This site's unconfirmed user records by scope; nil if this server cannot know them.
    package func unsent(now: Instant) -> [Scope: PendingRecords]? {
        delivery.ledger.isComplete && receivesConfirmations
            ? delivery.ledger.backlog(now: now) : nil
    }

    /// Whether this server reaches a central server, directly or through the gateway.
    package func centreReach(now: Instant) -> CentreReach {
        CentreReach(
            centres: shards.centralServers.values, links: links, membership: membership,
            reports: reports, overdue: overdue(at: now), now: now)
    }

    /// What this server knows of its clock and its peers, for deciding what to purge.
    package func purgeConditions(now: Instant) -> PurgeConditions {
        PurgeConditions(
            clock: clock.host, links: links, keepAlive: keepAlive, replicator: replicator,
            membership: membership, reports: reports, at: now)
    }
}
