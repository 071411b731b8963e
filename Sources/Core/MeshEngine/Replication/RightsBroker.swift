// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// A bounded counter's value is divided among servers as *rights* to decrement it. This type asks
/// other servers for rights that a write lacks, and accepts or forwards their requests.
///
/// `rightsSearchEnded` retries a write, or fails it if `from` is nil. See `CounterFormat`.
struct RightsBroker {
    private struct RequestID: Hashable {
        let receiver: NodeID
        let number: UInt64
    }

    /// Two servers that ask each other for rights could pass the rights back and forth without ever
    /// using them. To break the tie, the server with the lower node ID delays its answer this long.
    private static let tieBreakDelay: Duration = .milliseconds(150)
    /// How long a routed request (one relayed by other servers) is remembered, to drop duplicates.
    private static let routedPeriod: Duration = .seconds(1)
    private static let routedPerLinkMax: Int = 1024
    private static let routedMax: Int = 16_384

    var holders: RightsHolders
    private let openRequestsPerLinkMax: Int
    private var search: RightsSearch = RightsSearch()
    /// The number of each peer's requests that are delayed, or queued for a store transaction.
    private var openRequests: [LinkID: Int] = [:]
    private var delayedRequests: [(until: Instant, link: LinkID, request: RightsRequest)] = []
    /// Writes that wait until we may use our own rights. Either we are still fetching missing
    /// records, or another server may have taken our rights over.
    private var parkedWrites: [RightsSearch.WaitingWrite] = []
    private var seenRouted: [RequestID: (at: Instant, link: LinkID)] = [:]
    private var routedCounts: [LinkID: Int] = [:]
    private var lastRoutedNumber: UInt64 = 0

    init(own: Certificate, limits: EngineLimits) {
        holders = RightsHolders(own: own)
        openRequestsPerLinkMax = limits.rightsRequests
    }

    mutating func remove(_ id: LinkID) {
        (openRequests[id], routedCounts[id]) = (nil, nil)
        delayedRequests.removeAll { $0.link == id }
    }

    // MARK: This server's requests

    mutating func seek(
        _ write: RightsSearch.WaitingWrite, routes: RightsRoutes, now: Instant, _ out: inout Output
    ) {
        if mustWait(write) {
            guard parkedWrites.count < RightsSearch.waitingMax else {
                return out.emit(.rightsSearchEnded(write.number, from: nil))
            }
            return parkedWrites.append(write)
        }
        let effects = search.seek(write, now: now) { [holders] in
            routes.distance(to: holders.node(shortID: $0))
        }
        perform(effects, routes: routes, &out)
    }

    private func mustWait(_ write: RightsSearch.WaitingWrite) -> Bool {
        holders.directory.areRightsSuspended
            || holders.directory.isCatchingUp(on: write.message.scope)
    }

    mutating func tick(routes: RightsRoutes, now: Instant, _ out: inout Output) {
        let effects = search.tick(now: now) { [holders] in
            routes.distance(to: holders.node(shortID: $0))
        }
        perform(effects, routes: routes, &out)
        let due = parkedWrites.filter { !mustWait($0) || $0.isExpired(now) }
        parkedWrites = parkedWrites.filter { mustWait($0) && !$0.isExpired(now) }
        for write in due {
            // The write is retried if `from` is non-nil, so pass this server as a placeholder.
            let thisServer = CounterRights.Holder(
                shortID: CounterCell.Transfer.shortID(of: routes.links.own.node), amount: 0)
            out.emit(.rightsSearchEnded(write.number, from: mustWait(write) ? nil : thisServer))
        }
        for entry in delayedRequests where entry.until <= now {
            out.emit(.transferRights(entry.link, entry.request))
        }
        delayedRequests.removeAll { $0.until <= now }
        for (id, arrival) in seenRouted where now.since(arrival.at) >= Self.routedPeriod {
            seenRouted[id] = nil
            routedCounts[arrival.link]? -= 1
        }
    }

    /// Wakes the writes whose counters have new records, which may carry the requested rights.
    mutating func storedRecords(
        in message: CommitsMessage, routes: RightsRoutes, _ out: inout Output
    ) {
        guard search.isWaiting(in: message.scope) else { return }
        // The store has decoded these records already.
        let keys: [RecordKey] = message.commits.flatMap(\.records)
            .compactMap { try? Record(decoding: $0).key }
        let effects = search.cellsArrived(Set(keys), from: message.author.node, in: message.scope)
        perform(effects, routes: routes, &out)
    }

    private mutating func perform(
        _ effects: [RightsSearch.Effect], routes: RightsRoutes, _ out: inout Output
    ) {
        for effect in effects {
            switch effect {
            case .complete(let number, let holder):
                out.emit(.rightsSearchEnded(number, from: holder))
            case .request(let shortID, let message):
                let holder: NodeID? = holders.node(shortID: shortID)
                if let link = holder.flatMap(routes.links.link) {
                    out.send(.rights(message.encoded), to: link.id)
                } else {
                    lastRoutedNumber += 1
                    let request = RoutedRightsMessage(
                        message, holder: shortID, receiver: routes.links.own.node,
                        number: lastRoutedNumber)
                    Self.send(request, on: routes.nextHops(to: holder), &out)
                }
            }
        }
    }

    /// A request names a key, so only peers that replicate its scope may see it.
    private static func send(_ request: RoutedRightsMessage, on links: [Link], _ out: inout Output)
    {
        for link in links where link.peer.replicates(request.message.scope) {
            out.send(.routedRights(request.encoded), to: link.id)
        }
    }

    // MARK: Other servers' requests

    /// Accepts a request from a peer that may read the scope. The store checks write permission.
    mutating func receive(
        request bytes: [UInt8], on link: Link, own: Certificate, now: Instant, _ out: inout Output
    ) throws(PeerFault) {
        let message = try PeerFault.decode(bytes, with: RightsMessage.init(decoding:))
        guard link.peer.replicates(message.scope), own.allows(.read, message.scope)
        else { return out.count(.rightsRefused) }
        accept(RightsRequest(message, for: link.node), on: link.id, own: own.node, now: now, &out)
    }

    mutating func receive(
        routed bytes: [UInt8], on link: Link, routes: RightsRoutes, now: Instant,
        _ out: inout Output
    ) throws(PeerFault) {
        var request = try PeerFault.decode(bytes, with: RoutedRightsMessage.init(decoding:))
        let (own, scope) = (routes.links.own, request.message.scope)
        // An edge server of another site may request rights only for its own site. The machine
        // could be stolen, and revoking its certificate would not bring the rights back.
        let mayNameReceiver: Bool =
            link.isSameSite || link.isCentral
            || routes.membership.site(of: request.receiver) == link.site
        guard mayNameReceiver, link.peer.replicates(scope), own.allows(.read, scope) else {
            return out.count(.rightsRefused)
        }
        let id = RequestID(receiver: request.receiver, number: request.number)
        guard request.receiver != own.node, seenRouted[id] == nil else { return }
        guard seenRouted.count < Self.routedMax, request.hops <= RoutedRightsMessage.hopsMax,
            routedCounts[link.id, default: 0] < Self.routedPerLinkMax
        else { return out.count(.rightsOverLimit) }
        seenRouted[id] = (now, link.id)
        routedCounts[link.id, default: 0] += 1
        // Another server may now hold the rights of `request.holder`. If so, ask that server.
        let holder: UInt64 = holders.directory.succession(in: scope).currentHolder(
            of: request.holder)
        if holder == CounterCell.Transfer.shortID(of: own.node) {
            let transfer = RightsRequest(request.message, for: request.receiver, via: link.node)
            return accept(transfer, on: link.id, own: own.node, now: now, &out)
        }
        request.hops += 1
        Self.send(request, on: routes.nextHops(to: holders.node(shortID: holder), from: link), &out)
    }

    private mutating func accept(
        _ transfer: RightsRequest, on link: LinkID, own: NodeID, now: Instant, _ out: inout Output
    ) {
        guard openRequests[link, default: 0] < openRequestsPerLinkMax else {
            return out.count(.rightsOverLimit)
        }
        openRequests[link, default: 0] += 1
        if own < transfer.receiver, search.competes(with: transfer.message) {
            delayedRequests.append((now.advanced(by: Self.tieBreakDelay), link, transfer))
        } else {
            out.emit(.transferRights(link, transfer))
        }
    }

    mutating func transferFinished(on id: LinkID) { openRequests[id]? -= 1 }
}
