// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Collects the replica acknowledgements that this server's writes wait for.
///
/// It sends an `AckRequest`, to which the peer's `AckResponder` responds with a signed
/// `ReplicaAck`. `AckTracker` decides when a write has reached its durability level. Within a site,
/// only as many replicas as necessary are asked at first. If they are slow, the others get the
/// request too (a *hedge*).
struct Acknowledger {
    /// Only a deadline this close gets a timer. For a later one, the engine's tick comes first.
    private static let timerHorizon: Duration = .milliseconds(300)
    private static let uncheckedMax: Int = 256

    private var tracker: AckTracker
    private var hedging: RequestHedging = RequestHedging()
    /// All waiting writes share one timer.
    private var timerDue: Instant?
    /// The acknowledgements whose commit the store is looking up, oldest first.
    private var unchecked: [(ack: ReplicaAck, role: AckTracker.ReplicaRole)] = []

    init(own: Certificate, mesh: MeshID) {
        tracker = AckTracker(own: own.node, isCentral: own.ticket.isCentral, mesh: mesh)
    }

    mutating func didCommit(_ message: CommitsMessage) {
        for commit in message.commits { tracker.didCommit(commit.header) }
    }

    /// A peer that links again may have another disk, so its acknowledgements are void.
    mutating func linkUp(_ node: NodeID) {
        tracker.forget(node)
        unchecked.removeAll { $0.ack.holder == node }
    }

    func isWaiting(_ log: LogName) -> Bool { tracker.isWaiting(log) }

    func isWaiting(_ log: LogName, at sequence: UInt64) -> Bool {
        tracker.isWaiting(log, at: sequence)
    }

    /// Makes a write wait. If too many are waiting, reports its current durability at once.
    mutating func wait(
        for write: AckTracker.PendingWrite, links: LinkTable, now: Instant, _ out: inout Output
    ) {
        guard let effects = tracker.track(write, now: now) else {
            out.count(.ackOverLimit)
            let status = tracker.status(write.log, write.through, level: write.level)
            return out.emit(.acknowledged(write.number, status))
        }
        perform(effects, links: links, hedgeStart: now, &out)
        if case .complete? = effects.first { return }
        // A write with a short timeout cannot afford the hedging delay, so send the hedges now.
        if write.deadline.since(now) < RequestHedging.waitMin {
            sendHedges(dueBy: now.advanced(by: RequestHedging.delay), links: links, &out)
        }
        setTimer(for: write.deadline, now: now, &out)
    }

    mutating func tick(links: LinkTable, now: Instant, _ out: inout Output) {
        if let due = timerDue, due <= now { timerDue = nil }
        perform(tracker.tick(now: now), links: links, &out)
        sendHedges(dueBy: now, links: links, &out)
        if let deadline = tracker.nextDeadline { setTimer(for: deadline, now: now, &out) }
    }

    private mutating func setTimer(for deadline: Instant, now: Instant, _ out: inout Output) {
        let due: Instant = min(deadline, hedging.nextDue ?? deadline)
        if let timerDue, timerDue <= due { return }
        guard due.since(now) < Self.timerHorizon else { return }
        timerDue = due
        out.emit(.setWriteTimer(max(due.since(now), .zero)))
    }

    private mutating func sendHedges(dueBy time: Instant, links: LinkTable, _ out: inout Output) {
        guard hedging.nextDue != nil else { return }
        let due: [RequestHedging.Hedge] = hedging.take(dueBy: time) { [tracker] hedge in
            tracker.isWaiting(hedge.request.log, through: hedge.request.through, for: hedge.level)
        }
        for hedge in due {
            for id in hedge.links where links[id] != nil {
                out.send(.ackRequest(hedge.request.encoded), to: id)
            }
        }
    }

    mutating func commitFound(
        _ result: CommitLookup, at sequence: UInt64, of log: LogName, links: LinkTable,
        _ out: inout Output
    ) {
        while let index = unchecked.firstIndex(where: {
            $0.ack.log == log && $0.ack.range.through == sequence
        }) {
            let (ack, role) = unchecked.remove(at: index)
            let commit: Digest? =
                if case .found(let own) = result, own.through == sequence { own.commit } else {
                    nil
                }
            check(ack, from: role, against: commit, links: links, &out)
        }
    }

    /// Takes an acknowledgement of a log in which a write may be waiting.
    mutating func receive(
        _ ack: ReplicaAck, on link: Link, isHolderRevoked: Bool, links: LinkTable,
        membership: Membership, credentials: inout CredentialExchange, _ out: inout Output
    ) throws(PeerFault) {
        if tracker.isRedundant(ack) { return }
        guard tracker.isWaiting(ack.log), !isHolderRevoked else {
            return out.count(.ackUnsolicited)
        }
        // The link authenticates its peer. Only a relayed acknowledgement needs a signature check.
        var holder: (site: String, isCentral: Bool) = (link.site, link.isCentral)
        if link.node != ack.holder {
            guard let member = membership.member(ack.holder) else {
                out.count(.ackSignerUnknown)
                return credentials.requestCertificate(of: ack.holder, on: link.id, &out)
            }
            guard member.state != .revoked else { return out.count(.ackSignerUnknown) }
            try ack.verify(in: membership.identity.mesh, &out)
            holder = (member.site, member.isCentral)
        }
        let role = AckTracker.ReplicaRole(
            isSameSite: holder.site == links.own.ticket.site, isCentral: holder.isCentral,
            isAddressee: ack.log.scope.audience == .site(holder.site))
        if let commit = tracker.commitID(of: ack.log, endingAt: ack.range.through) {
            return check(ack, from: role, against: commit, links: links, &out)
        }
        if unchecked.contains(where: { $0.ack == ack }) { return }
        guard unchecked.count < Self.uncheckedMax else { return out.count(.ackOverLimit) }
        unchecked.append((ack, role))
        out.request(.findCommit(nil, ack.log, ack.range.through))
    }

    /// Counts an acknowledgement if it ends with the commit that this server stores there.
    private mutating func check(
        _ ack: ReplicaAck, from role: AckTracker.ReplicaRole, against commit: Digest?,
        links: LinkTable, _ out: inout Output
    ) {
        guard commit == ack.range.commit else { return out.count(.ackCommitMismatch) }
        let effects: [AckTracker.Effect] = tracker.receive(ack, from: role)
        if role.isSameSite, case .complete(_, let status)? = effects.last {
            hedging.fastestReplicas = status.holders
        }
        perform(effects, links: links, &out)
    }

    /// - Parameter hedgeStart: when the hedging delay begins, or nil to ask all replicas at once.
    private mutating func perform(
        _ effects: [AckTracker.Effect], links: LinkTable, hedgeStart: Instant? = nil,
        _ out: inout Output
    ) {
        for effect in effects {
            switch effect {
            case .requestAck(let log, let through, let level):
                requestAcks(of: log, through: through, level: level, links: links, hedgeStart, &out)
            case .complete(let writeID, let status):
                out.count(status.isMet ? .ackMet : .ackLate)
                out.emit(.acknowledged(writeID, status))
            }
        }
    }

    private mutating func requestAcks(
        of log: LogName, through: UInt64, level: AckLevel, links: LinkTable,
        _ hedgeStart: Instant?, _ out: inout Output
    ) {
        let replicas: [Link] = links.ids(carryingSite: links.own.ticket.site)
            .compactMap { links[$0] }.filter { $0.peer.replicates(log.scope) }
        var targets: [Link] = replicas.filter(\.isSameSite)
        var message = AckRequest(log, through: through, .receiver)
        switch level {
        case .local: return
        case .site:
            if let hedgeStart {
                targets = hedging.choose(
                    among: targets, for: message, level: level, now: hedgeStart)
            }
        case .central where replicas.contains(where: \.isCentral):
            targets = replicas.filter(\.isCentral)
        // The neighbour that is the gateway relays the request.
        case .central: message = AckRequest(log, through: through, .remote)
        case .delivered:
            let route = DeliveryRoute(to: log.scope, from: nil, in: links)
            targets = route.links
            message = AckRequest(log, through: through, route.target)
        }
        for link in targets { out.send(.ackRequest(message.encoded), to: link.id) }
    }
}

extension ReplicaAck {
    func verify(in mesh: MeshID, _ out: inout Output) throws(PeerFault) {
        if isAuthentic(in: mesh) { return }
        out.count(.ackForged)
        throw .forgery(.holdings)  // Log messages call acknowledgements "holdings".
    }
}
