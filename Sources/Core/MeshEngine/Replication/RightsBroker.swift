// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Asks peers for the rights to decrement a bounded counter, and takes their requests.
///
/// The article `CounterFormat` has the rules.
struct RightsBroker {
    private let requestsMax: Int
    private var search: RightsSearch = RightsSearch()
    /// The number of each peer's requests that the store has yet to decide.
    private var openRequests: [LinkID: Int] = [:]

    init(limits: EngineLimits) { requestsMax = limits.rightsWanted }

    mutating func remove(_ id: LinkID) { openRequests[id] = nil }

    mutating func seek(
        _ want: RightsSearch.Want, links: LinkTable, now: Instant, _ out: inout Output
    ) {
        let effects = search.seek(want, now: now) { Self.node(named: $0, in: links) }
        Self.perform(effects, links: links, &out)
    }

    mutating func tick(links: LinkTable, now: Instant, _ out: inout Output) {
        let effects = search.tick(now: now) { Self.node(named: $0, in: links) }
        Self.perform(effects, links: links, &out)
    }

    /// Wakes the writes that asked a log's author, because its new records may hold the transfer.
    mutating func storedNews(of log: LogName, links: LinkTable, _ out: inout Output) {
        Self.perform(search.came(from: log.author.node, in: log.scope), links: links, &out)
    }

    /// Whether the peer may write depends on the namespace's policy, which the store checks.
    mutating func receive(
        request bytes: [UInt8], on link: Link, own: Certificate, isRevoked: Bool,
        _ out: inout Output
    ) throws(PeerFault) {
        let message: RightsMessage
        do { message = try RightsMessage(decoding: bytes) } catch { throw .malformed(error) }
        guard !isRevoked, link.peer.replicates(message.scope), own.allows(.read, message.scope)
        else { return out.count(.rightsRefused) }
        guard openRequests[link.id, default: 0] < requestsMax else {
            return out.count(.rightsOverLimit)
        }
        openRequests[link.id, default: 0] += 1
        out.emit(.transfer(link.id, RightsWish(message, for: link.node)))
    }

    mutating func requestDecided(on id: LinkID) { openRequests[id]? -= 1 }

    /// Tells the store if a change to a member has moved the rights of the site's former servers.
    mutating func memberChanged(
        _ node: NodeID, own: Certificate, membership: Membership, names: NameHolders,
        _ out: inout Output
    ) {
        guard membership.site(of: node) == own.ticket.site else { return }
        let members: [Member] = membership.byNode.values.filter { $0.site == own.ticket.site }
        let isReplaced: Bool = !names.hasName(own.node)
        let former: [NodeID] =
            members.filter(\.isFormer).map(\.node) + (isReplaced ? [own.node] : [])
        let present: [NodeID] = (members.map(\.node) + [own.node]).filter { !former.contains($0) }
        let succession = RightsSuccession(
            former: former,
            present: present.compactMap { node in names.serial(of: node).map { (node, $0) } })
        guard succession != search.succession else { return }
        search.succession = succession
        out.request(.setSuccession(succession))
    }

    private static func node(named name: UInt64, in links: LinkTable) -> NodeID? {
        links.unordered.first { CounterCell.Transfer.name(of: $0.node) == name }?.node
    }

    private static func perform(
        _ effects: [RightsSearch.Effect], links: LinkTable, _ out: inout Output
    ) {
        for effect in effects {
            switch effect {
            case .ask(let node, let message):
                if let link = links.link(to: node) {
                    out.send(.rights(message.encoded), to: link.id)
                }
            case .answer(let number, let holder): out.emit(.rightsSought(number, from: holder))
            }
        }
    }
}
