// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Rights to take from counters: asking neighbours, and being asked. The article `CounterFormat`.
extension Engine {
    mutating func seekRights(_ want: RightsSearch.Want, _ now: Instant) {
        perform(rights.seek(want, now: now, linked: linkedNode))
    }

    mutating func tickRights(_ now: Instant) {
        perform(rights.tick(now: now, linked: linkedNode))
    }

    /// Records of a node came, and with them perhaps what it was asked for.
    mutating func rightsCame(from node: NodeID, in scope: Scope) {
        perform(rights.came(from: node, in: scope))
    }

    /// Tells the store if a change to a member has moved the rights of the site's former servers.
    mutating func updateSuccession(after node: NodeID) {
        guard membership.site(of: node) == own.ticket.site else { return }
        let members = membership.byNode.values.filter { $0.site == own.ticket.site }
        let isReplaced = !names.hasName(own.node)
        let former =
            members.filter { $0.state == .left || $0.state == .revoked }.map(\.node)
            + (isReplaced ? [own.node] : [])
        let present = (members.map(\.node) + [own.node]).filter { !former.contains($0) }
        let succession = RightsSuccession(
            former: former,
            present: present.compactMap { node in names.serial(of: node).map { (node, $0) } })
        guard succession != rights.succession else { return }
        rights.succession = succession
        emit(.succession(succession))
    }

    private var linkedNode: (UInt64) -> NodeID? {
        let nodes = links.values.map(\.node)
        return { name in nodes.first { CounterCell.Transfer.name(of: $0) == name } }
    }

    private mutating func perform(_ wanted: [RightsSearch.Effect]) {
        for effect in wanted {
            switch effect {
            case .ask(let node, let message):
                if let id = link(to: node) { send(id, .rights(message.encoded)) }
            case .answer(let number, let holder): emit(.rightsSought(number, from: holder))
            }
        }
    }

    mutating func receive(_ id: LinkID, rights bytes: [UInt8]) {
        let message: RightsMessage
        do throws(WireError) { message = try RightsMessage(decoding: bytes) } catch {
            counters.add(.messageMalformed)
            return close(id, .malformed(.message, error))
        }
        // Who may write depends on the namespace's policy, which the store checks.
        guard let link = links[id], !isRevoked,
            link.peer.replicates(message.scope), own.allows(.read, message.scope)
        else { return counters.add(.rightsRefused) }
        guard link.rightsWanted < limits.rightsWanted else { return counters.add(.rightsOverLimit) }
        links[id]?.rightsWanted += 1
        emit(.transfer(id, RightsWish(message, for: link.node)))
    }
}
