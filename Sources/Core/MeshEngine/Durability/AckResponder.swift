// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Answers peers whose writes wait for a replica: once the commit is on this server's disk, it
/// sends a signed acknowledgement. If this server is the gateway, which links its site to the
/// centre, it also relays its neighbours' requests to the centre, and the acknowledgements back.
///
/// A draining server is about to leave the mesh. It acknowledges nothing, because records that
/// arrive now may not be handed over to another server.
struct AckResponder {
    private static let rangesMax: Int = 1024

    private let identity: Membership.Identity
    /// Each log's latest range that was stored without gaps. It answers most requests from memory.
    private var storedRanges: BoundedCache<LogName, StoredRange> = BoundedCache(capacity: rangesMax)
    private var requests: PendingAckRequests<LinkID> = PendingAckRequests()
    private var relayedRequests: PendingAckRequests<LinkID> = PendingAckRequests()
    private var pendingLookups: Set<LogName> = []
    /// Several peers ask for the same acknowledgement, which is signed only once.
    private var lastSigned: ReplicaAck?

    init(identity: Membership.Identity) { self.identity = identity }

    mutating func linkDown(_ id: LinkID) {
        requests.removeAll(id)
        relayedRequests.removeAll(id)
    }

    mutating func receive(
        request bytes: [UInt8], on link: Link, isRevoked: Bool, isDraining: Bool, links: LinkTable,
        membership: Membership, _ out: inout Output
    ) throws(PeerFault) {
        let request: AckRequest
        do { request = try AckRequest(decoding: bytes) } catch { throw .malformed(error) }
        let log: LogName = request.log
        // A server asks about its own writes, and a gateway also about its neighbours'.
        let mayAsk: Bool =
            link.node == log.author.node || membership.member(log.author.node)?.site == link.site
        let sharesScope: Bool =
            links.own.allows(.read, log.scope) && link.peer.replicates(log.scope)
        guard !isRevoked, mayAsk, sharesScope else { return out.count(.ackRequestRefused) }
        // A request asks either for its receiver's own acknowledgement or for the centre's.
        guard request.target == .receiver || links.own.ticket.isCentral else {
            return relay(request, from: link.id, links: links, &out)
        }
        let isRepeat: Bool = requests.contains(log, through: request.through, by: link.id)
        guard requests.add(log, through: request.through, by: link.id) else {
            return out.count(.ackRequestsOverLimit)
        }
        if let range = storedRanges[log] {
            if range.contains(request.through) {
                if !isDraining { acknowledge(range, of: log, &out) }
                return
            }
            // The commit is still on its way to the disk, and `didStore` will answer. A repeat goes
            // to the store, because a transaction that timed out may have committed after all.
            if range.through < request.through, !isRepeat { return }
        }
        findCommit(request.through, of: log, for: link.id, &out)
    }

    private mutating func findCommit(
        _ sequence: UInt64, of log: LogName, for id: LinkID, _ out: inout Output
    ) {
        if pendingLookups.insert(log).inserted { out.request(.findCommit(id, log, sequence)) }
    }

    mutating func commitFound(
        _ log: LogName, range: StoredRange?, isDraining: Bool, _ out: inout Output
    ) {
        pendingLookups.remove(log)
        if let range, !isDraining { acknowledge(range, of: log, &out) }
    }

    /// Acknowledges the commits that the store has taken, if they are complete.
    ///
    /// A sender omits records that it claims are superseded. Only the author is trusted with that
    /// claim, so a log that advances without its records is not acknowledged.
    mutating func didStore(
        _ message: CommitsMessage, outcome: IngestOutcome, isFromAuthor: Bool, isDraining: Bool,
        _ out: inout Output
    ) {
        guard message.advancesLog, outcome.hasAdvanced, outcome.frontier > outcome.previousFrontier
        else { return }
        let log: LogName = message.log
        var nextSequence: UInt64 = outcome.previousFrontier + 1
        let isComplete: Bool = message.commits.allSatisfy { commit in
            let header = commit.header
            if header.last < nextSequence { return true }
            defer { nextSequence = header.last + 1 }
            return header.first <= nextSequence
                && (isFromAuthor || commit.records.count == header.count)
        }
        guard isComplete, message.through == outcome.frontier, let commit = outcome.commit else {
            // The cached range cannot be extended. The particular commit that a request awaits may
            // still be complete, so ask the store for it.
            if storedRanges[log].take() != nil, let waiting = requests.first(for: log) {
                findCommit(waiting.through, of: log, for: waiting.requester, &out)
            }
            return
        }
        let cachedStart: UInt64? = storedRanges[log].flatMap {
            $0.through == outcome.previousFrontier ? $0.after : nil
        }
        let range = StoredRange(
            after: cachedStart ?? outcome.previousFrontier, through: outcome.frontier,
            commit: commit)
        storedRanges[log] = range
        if !isDraining { acknowledge(range, of: log, &out) }
    }

    /// Answers the open requests that a durable range satisfies.
    mutating func acknowledge(_ range: StoredRange, of log: LogName, _ out: inout Output) {
        guard !requests.isEmpty else { return }
        let requesters: [LinkID] = requests.take(log, through: range.through)
        guard !requesters.isEmpty else { return }
        let cached: ReplicaAck? = lastSigned.flatMap {
            $0.log == log && $0.range == range ? $0 : nil
        }
        let ack = cached ?? ReplicaAck(of: log, range, key: identity.key, mesh: identity.mesh)
        lastSigned = ack
        for id in requesters { out.send(.ack(ack.encoded), to: id) }
    }

    private mutating func relay(
        _ request: AckRequest, from id: LinkID, links: LinkTable, _ out: inout Output
    ) {
        let centralLinks: [Link] = links.filter {
            $0.isCentral && $0.id != id && $0.peer.replicates(request.log.scope)
        }
        guard !centralLinks.isEmpty else { return out.count(.ackRequestRefused) }
        guard relayedRequests.add(request.log, through: request.through, by: id) else {
            return out.count(.ackRequestsOverLimit)
        }
        let forwarded = AckRequest(request.log, through: request.through, .receiver)
        for link in centralLinks { out.send(.ackRequest(forwarded.encoded), to: link.id) }
    }

    /// Passes the centre's acknowledgement of a neighbour's log to those who asked for it.
    mutating func relay(_ ack: ReplicaAck, from link: Link, _ out: inout Output) throws(PeerFault) {
        guard link.node == ack.holder, link.isCentral, !relayedRequests.isEmpty else {
            return out.count(.ackUnsolicited)
        }
        try ack.verify(in: identity.mesh, &out)
        let requesters: [LinkID] = relayedRequests.take(ack.log, through: ack.range.through)
        guard !requesters.isEmpty else { return out.count(.ackUnsolicited) }
        for id in requesters { out.send(.ack(ack.encoded), to: id) }
    }
}
