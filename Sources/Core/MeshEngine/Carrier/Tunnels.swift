// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

/// Runs the tunnels that begin at this server, pass through it or end at it.
///
/// A tunnel names no address. A carrier passes it onto a link that it already has with the centre,
/// so it leads nowhere else. Credit runs from end to end, and the carrier checks it, so it queues
/// at most one window for each tunnel and direction.
struct Tunnels {
    static let window: Int = 256 << 10
    static let bytesPerCredit: Int = 32 << 10
    /// Each frame costs this much beyond its data, so that the window limits their number too.
    static let frameOverhead: Int = 64
    static let perLinkMax: Int = 32
    static let perSiteMax: Int = 4
    /// The bytes that may wait for credit at an end. A link's own send window is smaller.
    private static let unsentMax: Int = 12 << 20
    private static let topic: String = "link"

    private enum Role: Equatable {
        case end
        case forwards(to: TunnelID)
        /// The tunnel keeps its place until the peer closes it too, as its data may be queued.
        case closing
    }

    private struct State {
        /// The site whose link it carries.
        let site: String
        var role: Role
        var sentWithoutCredit: Int = 0
        var receivedSinceCredit: Int = 0
        var unsent: ArraySlice<UInt8> = []
    }

    private let carriesOthers: Bool
    private var states: [TunnelID: State] = [:]
    private var lastNumber: UInt64 = 0

    init(carriesOthers: Bool) { self.carriesOthers = carriesOthers }

    /// The sites whose tunnels pass through this server.
    var carriedSites: [String] {
        Set(states.values.filter { $0.role != .end && $0.role != .closing }.map(\.site)).sorted()
    }

    func isOpen(_ id: TunnelID) -> Bool { states[id]?.role == .end }

    /// Opens a tunnel from this server; nil if the carrier has left too many unanswered.
    mutating func open(through carrier: Link, from site: String, _ out: inout Output) -> TunnelID? {
        guard hasRoom(on: carrier.id, for: site) else { return nil }
        let id: TunnelID = open(on: carrier.id, State(site: site, role: .end), &out)
        out.emit(.openTunnel(TunnelEnd(id: id, carrier: carrier.certificate)))
        return id
    }

    /// Takes what the link at this end of a tunnel has done.
    mutating func handle(_ event: TunnelEvent, at id: TunnelID, _ out: inout Output) {
        guard isOpen(id) else { return }
        guard case .bytes(let bytes) = event else { return sendClose(id, &out) }
        states[id]?.unsent += bytes
        flush(id, &out)
        if states[id]?.unsent.count ?? 0 > Self.unsentMax { closeOverLimit(id, &out) }
    }

    mutating func receive(_ frame: RelayFrame, on link: Link, links: LinkTable, _ out: inout Output)
    {
        let id = TunnelID(link: link.id, number: frame.call, isOutgoing: frame.isReply)
        switch (frame.body, states[id]?.role) {
        case (.open(let site, let topic), nil):
            if topic == Self.topic, accept(id, of: site, on: link, links: links, &out) { return }
            out.count(.tunnelRefused)
            Self.send(.close(failure: ""), on: id, &out)
        case (.close, .some):
            if !id.isOutgoing { Self.send(.close(failure: ""), on: id, &out) }
            remove(id, &out)
        // These frames were sent before the peer knew that the tunnel had closed.
        case (_, nil), (_, .closing): break
        case (.open, _): close(id, &out)
        case (.data(let bytes, _), .end): deliver(bytes, at: id, &out)
        case (.data(let bytes, _), .forwards(let next)):
            if !send(bytes[...], on: next, &out) { closeOverLimit(id, &out) }
        case (.credit, let role):
            guard states[id]?.sentWithoutCredit ?? 0 >= Self.bytesPerCredit else {
                return closeOverLimit(id, &out)
            }
            states[id]?.sentWithoutCredit -= Self.bytesPerCredit
            guard case .forwards(let next) = role else { return flush(id, &out) }
            Self.send(.credit, on: next, &out)
        }
    }

    mutating func close(_ id: TunnelID, _ out: inout Output) {
        closeOtherSide(of: id, &out)
        sendClose(id, &out)
    }

    /// Ends the tunnels of a link that has closed.
    mutating func remove(_ link: LinkID, _ out: inout Output) {
        for id in states.keys.filter({ $0.link == link }).sorted() { remove(id, &out) }
    }

    // MARK: Opening

    private mutating func accept(
        _ id: TunnelID, of site: String, on link: Link, links: LinkTable, _ out: inout Output
    ) -> Bool {
        // An `open` that poses as a reply would make this server begin the handshake.
        guard !id.isOutgoing, link.canCarry, hasRoom(on: link.id, for: site) else { return false }
        if links.own.ticket.serves(site: site) {
            states[id] = State(site: site, role: .end)
            out.emit(.openTunnel(TunnelEnd(id: id, carrier: link.certificate)))
            return true
        }
        guard let hop = nextHop(for: site, from: link, links: links) else { return false }
        let next: TunnelID = open(on: hop.id, State(site: site, role: .forwards(to: id)), &out)
        states[id] = State(site: site, role: .forwards(to: next))
        return true
    }

    /// A site forwards only its peer's own tunnel. A shard forwards it once, to the site's shard.
    private func nextHop(for site: String, from link: Link, links: LinkTable) -> Link? {
        let isCentral: Bool = links.own.ticket.isCentral
        guard !link.isCentral, isCentral || (carriesOthers && link.site == site) else { return nil }
        let hops: [Link] = links.filter(carryingSite: site) { hop in
            hop.canCarry && hop.isCentral && hasRoom(on: hop.id, for: site)
                && (!isCentral || hop.certificate.ticket.serves(site: site))
        }
        // A site that has two links with the centre has opened the newer because the older stalled.
        return hops.last
    }

    private func hasRoom(on link: LinkID, for site: String) -> Bool {
        let sites: [String] = states.compactMap { $0.key.link == link ? $0.value.site : nil }
        return sites.count < Self.perLinkMax && sites.count(where: { $0 == site }) < Self.perSiteMax
    }

    private mutating func open(on link: LinkID, _ state: State, _ out: inout Output) -> TunnelID {
        lastNumber += 1
        let id = TunnelID(link: link, number: lastNumber, isOutgoing: true)
        states[id] = state
        Self.send(.open(site: state.site, topic: Self.topic), on: id, &out)
        return id
    }

    // MARK: Data

    private mutating func flush(_ id: TunnelID, _ out: inout Output) {
        while let part = states[id]?.unsent.prefix(RelayFrame.dataBytesMax), !part.isEmpty {
            guard send(part, on: id, &out) else { return }
            states[id]?.unsent.removeFirst(part.count)
        }
        // An empty slice keeps its whole buffer.
        states[id]?.unsent = []
    }

    /// Returns false if the window has no room for the bytes.
    private mutating func send(_ bytes: ArraySlice<UInt8>, on id: TunnelID, _ out: inout Output)
        -> Bool
    {
        let cost: Int = bytes.count + Self.frameOverhead
        guard let sent = states[id]?.sentWithoutCredit, sent + cost <= Self.window else {
            return false
        }
        states[id]?.sentWithoutCredit += cost
        Self.send(.data(Array(bytes), isLast: false), on: id, &out)
        return true
    }

    private mutating func deliver(_ bytes: [UInt8], at id: TunnelID, _ out: inout Output) {
        out.emit(.tunnel(id, .bytes(bytes)))
        let total: Int = (states[id]?.receivedSinceCredit ?? 0) + bytes.count + Self.frameOverhead
        states[id]?.receivedSinceCredit = total % Self.bytesPerCredit
        for _ in 0..<(total / Self.bytesPerCredit) { Self.send(.credit, on: id, &out) }
    }

    private static func send(_ body: RelayFrame.Body, on id: TunnelID, _ out: inout Output) {
        out.send(.tunnel(RelayFrame(call: id.number, isReply: !id.isOutgoing, body)), to: id.link)
    }

    // MARK: Closing

    private mutating func closeOverLimit(_ id: TunnelID, _ out: inout Output) {
        out.count(.tunnelOverLimit)
        close(id, &out)
    }

    private mutating func remove(_ id: TunnelID, _ out: inout Output) {
        closeOtherSide(of: id, &out)
        states[id] = nil
    }

    private mutating func closeOtherSide(of id: TunnelID, _ out: inout Output) {
        switch states[id]?.role {
        case .end: out.emit(.tunnel(id, .closed))
        case .forwards(let next): sendClose(next, &out)
        case .closing, nil: break
        }
    }

    private mutating func sendClose(_ id: TunnelID, _ out: inout Output) {
        guard let state = states[id], state.role != .closing else { return }
        states[id] = id.isOutgoing ? State(site: state.site, role: .closing) : nil
        Self.send(.close(failure: ""), on: id, &out)
    }
}
