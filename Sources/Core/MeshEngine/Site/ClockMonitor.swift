// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Compares this host's clock with its peers' clocks, and serves the time to them.
///
/// The time flows from central servers to the servers linked to them (*relays*), and on to the rest
/// of their sites. A *witness* is a linked peer whose clock offset has been measured.
struct ClockMonitor {
    private(set) var host: HostClock = HostClock()
    /// The links to relays, each with whether the peer has sent its time since it became a relay.
    /// What it sent before was its own clock, not the centre's.
    private var relays: [LinkID: Bool] = [:]
    private var hadCentralLink: Bool = false

    func reading(now: Instant) -> ClockReading? {
        host.wall(now: now).map {
            ClockReading(
                wall: $0, at: now, status: host.verdict.status,
                isCheckedByCentre: host.verdict.decidingRank != nil)
        }
    }

    /// Records the host's time, in milliseconds since 1970.
    mutating func read(
        wall: UInt64, links: LinkTable, keepAlive: inout KeepAlive, now: Instant,
        _ out: inout Output
    ) {
        let wasClockSet: Bool = host.recordReading(wall, now: now)
        guard wasClockSet else { return }
        for link in links.sorted {
            keepAlive.remeasureClock(on: link.id, now: now)
            sendTime(to: link, now: now, &out)
        }
    }

    /// Call this before the neighbours learn of a link, as they then take our time as the centre's.
    mutating func add(_ link: Link, links: LinkTable, now: Instant, _ out: inout Output) {
        guard link.isCentral, host.role == .ordinary else { return }
        host.role = .relay
        hadCentralLink = true
        guard host.verdict.error != nil else { return }
        for link in links.sorted where link.isSameSite { sendTime(to: link, now: now, &out) }
    }

    /// Records a peer's time, in milliseconds since 1970.
    mutating func receive(
        _ time: UInt64, on link: Link, _ keepAlive: inout KeepAlive, in membership: Membership,
        now: Instant
    ) {
        keepAlive.receive(clock: time, ours: host.wall(now: now), on: link.id)
        relays[link.id] = Self.isRelay(link, membership) ? true : nil
    }

    /// Checks our clock against the peers' clocks. If the time that we serve changes, resends it.
    mutating func evaluate(
        links: LinkTable, keepAlive: inout KeepAlive, membership: Membership, now: Instant,
        _ out: inout Output
    ) {
        askNewRelays(links: links, keepAlive: &keepAlive, membership: membership, now: now)
        let witnesses: [ClockVerdict.Witness] = links.unordered.compactMap { link in
            keepAlive[link.id]?.clockOffset.map {
                ClockVerdict.Witness(offset: $0, site: link.site, rank: rank(of: link))
            }
        }
        if let correction = host.updateCorrection(witnesses.map(\.offset)) {
            out.emit(.correctClock(by: correction))
        }
        let isCentral: Bool = links.own.ticket.isCentral
        let oldOffset: Duration? = host.offsetForPeers
        host.updatePeerClocks(areKnown: !witnesses.isEmpty, now: now)
        // If a central server and one site disagree, either may be wrong. The central server
        // therefore waits up to `checkTimeout` for more sites before it reports a dispute.
        host.verdict.update(
            witnesses, isCentral: isCentral,
            isComplete: hasWaitedEnough(witnesses, links: links, membership: membership, now: now),
            mayDispute: !isCentral
                || now.since(host.peerClocksSince ?? now) >= HostClock.checkTimeout)
        // The role outlasts the link by one check, so that the neighbours learn of the loss first.
        let hasCentralLink: Bool = links.unordered.contains(where: \.isCentral)
        let isRelay: Bool =
            hasCentralLink || hadCentralLink || host.verdict.decidingRank == .central
        hadCentralLink = hasCentralLink
        host.role = isCentral ? .central : isRelay ? .relay : .ordinary
        guard let newOffset = host.offsetForPeers else { return }
        // A change within a quarter of the clock tolerance is too small to send to the peers.
        if let oldOffset, HostClock.agrees((newOffset - oldOffset) * 4) { return }
        for link in links.sorted { sendTime(to: link, now: now, &out) }
    }

    /// Follows a pong with our time. A central server may leave it out, because a peer whose clock
    /// was set always sends the new time to a central server, and so gets ours in return.
    func didAnswerPing(
        on link: Link, own: Certificate, keepAlive: KeepAlive, now: Instant, _ out: inout Output
    ) {
        if own.ticket.isCentral, keepAlive[link.id]?.mayOmitTime(now: now) == true { return }
        sendTime(to: link, now: now, &out)
    }

    /// Sends our time to a peer. A central server gets the raw time, in order to report a wrong
    /// clock. Other peers get the corrected time, so that our error does not spread in the site.
    func sendTime(to link: Link, now: Instant, _ out: inout Output) {
        guard let wall = host.wall(now: now),
            let offset = link.isCentral ? .zero : host.offsetForPeers
        else { return }
        let corrected = Int64(clamping: wall) &+ offset.nanoseconds / 1_000_000
        out.send(.clock(UInt64(clamping: corrected)), to: link.id)
    }

    /// Whether to stop waiting for more witnesses. An edge server waits twice as long if it is
    /// linked to a central server or relay, because that peer may still be checking its own clock.
    private func hasWaitedEnough(
        _ witnesses: [ClockVerdict.Witness], links: LinkTable, membership: Membership, now: Instant
    ) -> Bool {
        let waited: Duration = now.since(host.steadySince ?? now)
        guard links.own.ticket.isCentral else {
            let hasSource: Bool = !relays.isEmpty || links.unordered.contains(where: \.isCentral)
            return waited >= HostClock.checkTimeout * (hasSource ? 2 : 1)
        }
        let ownNode: NodeID = links.own.node
        let isAlone = waited >= .seconds(1) && membership.byNode.keys.allSatisfy { $0 == ownNode }
        let isAnswered: Bool = links.isEmpty ? isAlone : witnesses.count == links.count
        return isAnswered || waited >= HostClock.checkTimeout
    }

    /// Updates `relays`, and pings each new one, so that it sends its time again.
    private mutating func askNewRelays(
        links: LinkTable, keepAlive: inout KeepAlive, membership: Membership, now: Instant
    ) {
        var current: [LinkID: Bool] = [:]
        for link in links.unordered where Self.isRelay(link, membership) {
            if relays[link.id] == nil, keepAlive[link.id]?.clockOffset != nil {
                keepAlive.expedite(link.id, now: now)
            }
            current[link.id] = relays[link.id] ?? false
        }
        relays = current
    }

    private func rank(of link: Link) -> ClockVerdict.Witness.Rank {
        link.isCentral ? .central : relays[link.id] == true ? .relay : .other
    }

    private static func isRelay(_ link: Link, _ membership: Membership) -> Bool {
        !link.isCentral && link.isSameSite && CentreReach.isRoute(link.node, in: membership)
    }
}
