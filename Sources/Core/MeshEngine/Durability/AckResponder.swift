// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Answers peers whose writes wait for a replica: once the commit is on this server's disk, it
/// sends a signed acknowledgement. If this server is the gateway, which links its site to the
/// centre, it also relays its neighbours' requests to the centre, and the acknowledgements back.
/// A central server likewise relays those of other central servers to a site.
///
/// A server that is about to leave the mesh acknowledges nothing, because records that arrive now
/// may not be handed over to another server.
struct AckResponder {
    private static let rangesMax: Int = 65_536
    private static let lookupsPerLinkMax: Int = 256

    private struct Lookup: Hashable {
        let log: LogName
        let sequence: UInt64
    }

    private let identity: Membership.Identity
    /// Each log's latest range that was stored without gaps. It answers most requests from memory.
    /// In a log with holes it spans only the latest message, as any earlier record may be lost.
    private var storedRanges: BoundedCache<LogName, StoredRange> = BoundedCache(capacity: rangesMax)
    private var requests: PendingAckRequests<LinkID> = PendingAckRequests(logsMax: 64)
    /// A central server may write to thousands of sites at once, and has a log for each.
    private var relayedRequests: PendingAckRequests<LinkID> = PendingAckRequests(
        logsMax: AckTracker.waitingMax)
    private var pendingLookups: [LinkID: Set<Lookup>] = [:]
    private var corruptionEvents: Int = 0
    /// Several peers ask for the same acknowledgement, which is signed only once.
    private var lastSigned: ReplicaAck?

    init(identity: Membership.Identity) { self.identity = identity }

    mutating func linkDown(_ id: LinkID) {
        requests.removeAll(id)
        relayedRequests.removeAll(id)
        pendingLookups[id] = nil
    }

    /// Forgets the stored ranges after new corruption, which may lie in any of them.
    mutating func didCount(corruptionEvents count: Int) {
        if count != corruptionEvents { storedRanges = BoundedCache(capacity: Self.rangesMax) }
        corruptionEvents = count
    }

    /// - Parameter isStoring: whether commits from this link still await the store's result.
    mutating func receive(
        request bytes: [UInt8], on link: Link, isStoring: Bool, isRevoked: Bool, isDeparting: Bool,
        links: LinkTable, membership: Membership, _ out: inout Output
    ) throws(PeerFault) {
        let request: AckRequest = try PeerFault.decode(bytes, with: AckRequest.init(decoding:))
        let log: LogName = request.log
        // A server asks about its own writes, a gateway also about its neighbours', and a central
        // server about those of the other central servers.
        let mayAsk: Bool =
            link.node == log.author.node
            || membership.member(log.author.node).map {
                $0.node != links.own.node
                    && ($0.site == link.site || ($0.isCentral && link.isCentral))
            } == true
        let sharesScope: Bool =
            links.own.allows(.read, log.scope) && link.peer.replicates(log.scope)
        guard !isRevoked, mayAsk, sharesScope else { return out.count(.ackRequestRefused) }
        if let route = ReplicaRoute(relaying: request.target, of: log.scope, from: link, in: links)
        {
            return relay(request, from: link, on: route, &out)
        }
        let isRepeat: Bool = requests.contains(log, through: request.through, by: link.id)
        guard requests.add(log, through: request.through, by: link.id) else {
            return out.count(.ackRequestsOverLimit)
        }
        if let range = storedRanges[log] {
            if range.contains(request.through) {
                if !isDeparting { acknowledge(range, of: log, &out) }
                return
            }
            // The commit is still on its way to the disk, and `didStore` will answer. Peers repeat
            // their requests when the store is slow, so a lookup for each would slow it further.
            if range.through < request.through, isStoring || !isRepeat { return }
        }
        findCommit(request.through, of: log, for: link.id, &out)
    }

    private mutating func findCommit(
        _ sequence: UInt64, of log: LogName, for id: LinkID, _ out: inout Output
    ) {
        guard pendingLookups[id, default: []].count < Self.lookupsPerLinkMax else {
            return out.count(.ackRequestsOverLimit)
        }
        if pendingLookups[id, default: []].insert(Lookup(log: log, sequence: sequence)).inserted {
            out.request(.findCommit(id, log, sequence))
        }
    }

    mutating func commitFound(
        _ result: CommitLookup, at sequence: UInt64, of log: LogName, for id: LinkID,
        isDeparting: Bool, _ out: inout Output
    ) {
        guard pendingLookups[id]?.remove(Lookup(log: log, sequence: sequence)) != nil, !isDeparting
        else { return }
        // Otherwise the author gets no response, and runs a barrier.
        if case .found(let range) = result { acknowledge(range, of: log, &out) }
    }

    /// Acknowledges the commits that the store has taken, if they are complete.
    mutating func didStore(
        _ message: CommitsMessage, outcome: IngestOutcome, isDeparting: Bool, _ out: inout Output
    ) {
        let log: LogName = message.log
        // A transaction that timed out may have committed after all, which only a lookup can tell.
        if outcome.refusal == .unavailable { storedRanges[log] = nil }
        guard message.advancesLog else {
            for commit in message.commits { findRequested(in: commit.header.range, of: log, &out) }
            return
        }
        let previous: UInt64 = outcome.previousFrontier
        guard outcome.hasAdvanced, outcome.frontier > previous else { return }
        guard message.through == outcome.frontier, let commit = outcome.commit,
            Self.isComplete(message, after: previous)
        else {
            // The particular commit that a request awaits may still be complete.
            storedRanges[log] = nil
            return findRequested(in: (previous + 1)...outcome.frontier, of: log, &out)
        }
        let cachedStart: UInt64? = storedRanges[log].flatMap {
            $0.through == previous && !outcome.hasHoles ? $0.after : nil
        }
        let range = StoredRange(
            after: cachedStart ?? previous, through: outcome.frontier, commit: commit)
        storedRanges[log] = range
        if !isDeparting { acknowledge(range, of: log, &out) }
    }

    /// Whether a message has every record after `frontier`. If one is omitted, its successor may be
    /// yet to come.
    private static func isComplete(_ message: CommitsMessage, after frontier: UInt64) -> Bool {
        var nextSequence: UInt64 = frontier + 1
        return message.commits.allSatisfy { commit in
            let header: CommitHeader = commit.header
            if header.last < nextSequence { return true }
            defer { nextSequence = header.last + 1 }
            return header.first <= nextSequence && commit.records.count == header.count
        }
    }

    private mutating func findRequested(
        in span: ClosedRange<UInt64>, of log: LogName, _ out: inout Output
    ) {
        for (id, through) in requests.open(log, in: span) {
            findCommit(through, of: log, for: id, &out)
        }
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
        _ request: AckRequest, from sender: Link, on route: ReplicaRoute, _ out: inout Output
    ) {
        guard !route.links.isEmpty else { return out.count(.ackRequestRefused) }
        relayedRequests.addEvicting(request.log, through: request.through, by: sender.id)
        let forwarded = AckRequest(request.log, through: request.through, route.target)
        for link in route.links { out.send(.ackRequest(forwarded.encoded), to: link.id) }
    }

    func isRelaying(_ log: LogName) -> Bool { relayedRequests.contains(log) }

    /// Passes a remote acknowledgement to those who asked for it.
    mutating func relay(
        _ ack: ReplicaAck, from link: Link, isCentral: Bool, membership: Membership,
        _ out: inout Output
    ) throws(PeerFault) {
        let isRemote: Bool =
            isCentral
            ? membership.member(ack.holder).map { Audience.site($0.site) } == ack.log.scope.audience
            : link.node == ack.holder && link.isCentral
        guard isRemote else { return out.count(.ackUnsolicited) }
        try PeerFault.requireAuthentic(ack.isAuthentic(in: identity.mesh), &out)
        let requesters: [LinkID] = relayedRequests.take(ack.log, through: ack.range.through)
        guard !requesters.isEmpty else { return out.count(.ackUnsolicited) }
        for id in requesters { out.send(.ack(ack.encoded), to: id) }
    }
}
