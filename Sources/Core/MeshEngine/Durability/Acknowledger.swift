// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Collects the replica acknowledgements that this server's writes wait for.
///
/// It sends an `AckRequest`, to which the peer's `AckResponder` responds with a signed
/// `ReplicaAck`. `AckTracker` decides when a write has reached its durability level.
struct Acknowledger {
    /// A later deadline needs no timer yet, because a tick of the engine comes first.
    private static let timerHorizon: Duration = .milliseconds(300)

    private var writes: Acknowledgements
    private var hedging: RequestHedging = RequestHedging()
    /// When the next timer fires. All waiting writes share it.
    private var timer: Instant?
    /// This server's logs whose end the store is looking up.
    private var measuring: Set<LogName> = []

    init(own: Certificate, mesh: MeshID) {
        writes = Acknowledgements(own: own.node, isCentral: own.ticket.isCentral, mesh: mesh)
    }

    mutating func committed(_ message: CommitsMessage) {
        for commit in message.commits { writes.wrote(commit.header) }
    }

    /// A peer that links again may have another disk, so its acknowledgements are void.
    mutating func linkUp(_ node: NodeID) { writes.forget(node) }

    /// Makes a write wait. If too many are waiting, it is answered with what it has reached.
    mutating func wait(
        for want: Acknowledgements.Want, links: LinkTable, now: Instant, _ out: inout Output
    ) {
        guard let effects = writes.want(want, now: now) else {
            out.count(.ackOverLimit)
            let reached = writes.reached(want.log, want.through, level: want.level)
            return out.emit(.acknowledged(want.number, reached))
        }
        perform(effects, links: links, hedgingAt: now, &out)
        if case .answer? = effects.first { return }
        if want.until.since(now) < RequestHedging.waitMin {
            sendHedges(dueBy: now.advanced(by: RequestHedging.delay), links: links, &out)
        }
        setTimer(for: want.until, now: now, &out)
    }

    mutating func tick(links: LinkTable, now: Instant, _ out: inout Output) {
        if let fired = timer, fired <= now { timer = nil }
        perform(writes.tick(now: now), links: links, &out)
        sendHedges(dueBy: now, links: links, &out)
        if let deadline = writes.nextDeadline { setTimer(for: deadline, now: now, &out) }
    }

    private mutating func setTimer(for deadline: Instant, now: Instant, _ out: inout Output) {
        let due: Instant = min(deadline, hedging.nextDue ?? deadline)
        if let timer, timer <= due { return }
        guard due.since(now) < Self.timerHorizon else { return }
        timer = due
        out.emit(.setWriteTimer(max(due.since(now), .zero)))
    }

    private mutating func sendHedges(dueBy time: Instant, links: LinkTable, _ out: inout Output) {
        guard hedging.nextDue != nil else { return }
        let due: [RequestHedging.Hedge] = hedging.take(dueBy: time) { [writes] hedge in
            writes.isWaiting(hedge.want.log, through: hedge.want.through, for: hedge.level)
        }
        for hedge in due {
            for id in hedge.links where links[id] != nil {
                out.send(.want(hedge.want.encoded), to: id)
            }
        }
    }

    mutating func measured(_ log: LogName, end: HeldRun?) {
        measuring.remove(log)
        if let end { writes.ends(log, at: end.through, with: end.commit) }
    }

    /// Takes an acknowledgement of one of this server's logs.
    mutating func receive(
        _ holding: Holding, on link: Link, isHolderRevoked: Bool, links: LinkTable,
        membership: Membership, credentials: inout CredentialExchange, _ out: inout Output
    ) throws(PeerFault) {
        if writes.knows(holding) { return }
        guard writes.isWaiting(holding.log), !isHolderRevoked else {
            return out.count(.holdingUnasked)
        }
        // The link authenticates its peer. Only a relayed acknowledgement needs a signature check.
        var standing = Acknowledgements.Standing(isNear: link.isSameSite, isCentral: link.isCentral)
        if link.node != holding.holder {
            guard let member = membership.member(holding.holder) else {
                out.count(.holdingUnknown)
                return credentials.requestCertificate(of: holding.holder, on: link.id, &out)
            }
            guard member.state != .revoked else { return out.count(.holdingUnknown) }
            try holding.verify(in: membership.identity.mesh, &out)
            standing = Acknowledgements.Standing(
                isNear: member.site == links.own.ticket.site, isCentral: member.isCentral)
        }
        let (verdict, effects) = writes.hear(holding, from: standing)
        if verdict == .otherCommit { out.count(.holdingOther) }
        if standing.isNear, case .answer(_, let reached)? = effects.last {
            hedging.quickest = reached.holders
        }
        perform(effects, links: links, &out)
    }

    /// - Parameter now: nil sends a request to all replicas at once.
    private mutating func perform(
        _ effects: [Acknowledgements.Effect], links: LinkTable, hedgingAt now: Instant? = nil,
        _ out: inout Output
    ) {
        for effect in effects {
            switch effect {
            case .ask(let log, let through, let level):
                request(log, through: through, level: level, links: links, hedgingAt: now, &out)
            case .measure(let log):
                if measuring.insert(log).inserted { out.request(.findCommit(nil, log, 0)) }
            case .answer(let number, let reached):
                out.count(reached.isMet ? .ackMet : .ackLate)
                out.emit(.acknowledged(number, reached))
            }
        }
    }

    private mutating func request(
        _ log: LogName, through: UInt64, level: AckLevel, links: LinkTable, hedgingAt now: Instant?,
        _ out: inout Output
    ) {
        let replicas: [Link] = links.ids(concerning: links.own.ticket.site)
            .compactMap { links[$0] }.filter { $0.peer.replicates(log.scope) }
        var targets: [Link] = replicas.filter(\.isSameSite)
        var want = WantMessage(log, through: through, .receiver)
        switch level {
        case .local: return
        case .site:
            if let now {
                targets = hedging.choose(among: targets, for: want, level: level, now: now)
            }
        case .central where replicas.contains(where: \.isCentral):
            targets = replicas.filter(\.isCentral)
        // The neighbour that is the gateway relays the request.
        case .central: want = WantMessage(log, through: through, .centre)
        }
        for link in targets { out.send(.want(want.encoded), to: link.id) }
    }
}

extension Holding {
    func verify(in mesh: MeshID, _ out: inout Output) throws(PeerFault) {
        if isAuthentic(in: mesh) { return }
        out.count(.holdingForged)
        throw .forgery(.holdings)
    }
}
