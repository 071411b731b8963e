// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Who has each name of each site: of those with a ticket for it the one with the newest.
struct NameHolders {
    private struct Name: Hashable, CustomStringConvertible {
        let site: String
        let node: String

        var description: String { "\(site)/\(node)" }

        init(_ ticket: Ticket) {
            site = ticket.site
            node = ticket.node
        }
    }

    /// The newest ticket that a node has shown. What it was called before is free.
    private struct Claim {
        let serial: [UInt8]
        /// Nil where the ticket gives no name any more.
        var name: Name?
    }

    /// What became of names.
    struct Change: Equatable {
        /// Who has none, because another has it by a later ticket.
        var loser: NodeID?
        /// Who has its name back, because the other has it no more.
        var heir: NodeID?
    }

    private var newest: [NodeID: Claim] = [:]
    private var holders: [Name: NodeID] = [:]

    /// What a node is called; nil where it has no name.
    func name(of node: NodeID) -> String? { newest[node]?.name?.description }

    /// The serial of a node's newest ticket.
    func serial(of node: NodeID) -> [UInt8]? { newest[node]?.serial }

    /// Whether a node has the name that its newest ticket gives it.
    func hasName(_ node: NodeID) -> Bool {
        newest[node]?.name.map { holders[$0] == node } ?? false
    }

    /// A member shows its ticket.
    ///
    /// - Parameter isCancelled: whether the ticket gives nobody a name any more.
    mutating func claim(_ card: Certificate, isCancelled: Bool = false) -> Change {
        let serial = card.ticket.serial
        var change = Change()
        if let known = newest[card.node], serial.lexicographicallyPrecedes(known.serial) {
            return change
        }
        let name = isCancelled ? nil : Name(card.ticket)
        if newest[card.node]?.name != name { change.heir = release(card.node) }
        newest[card.node] = Claim(serial: serial, name: name)
        guard let name else { return change }
        guard let holder = holders[name], holder != card.node else {
            holders[name] = card.node
            return change
        }
        let isLater = newest[holder].map { $0.serial.lexicographicallyPrecedes(serial) } ?? true
        if isLater { holders[name] = card.node }
        change.loser = isLater ? holder : card.node
        return change
    }

    /// Whether a certificate is by a later ticket than all that its node has shown.
    func isNewer(_ card: Certificate) -> Bool {
        newest[card.node].map { $0.serial.lexicographicallyPrecedes(card.ticket.serial) } ?? true
    }

    /// Whether the newest ticket that a node has shown is none of these.
    func hasNewer(_ node: NodeID, than serials: [[UInt8]]) -> Bool {
        newest[node].map { !serials.contains($0.serial) } ?? false
    }

    /// A node may have no name any more.
    ///
    /// - Returns: who has its name back by that; nil if nobody has.
    mutating func release(_ node: NodeID) -> NodeID? {
        guard let name = newest[node]?.name else { return nil }
        newest[node]?.name = nil
        guard holders[name] == node else { return nil }
        let heir = newest.filter { $0.value.name == name }
            .max { $0.value.serial.lexicographicallyPrecedes($1.value.serial) }?.key
        holders[name] = heir
        return heir
    }

    /// The node that has a node's name now; nil if it has it itself, or nobody has.
    func successor(of card: Certificate) -> NodeID? {
        holders[Name(card.ticket)].flatMap { $0 == card.node ? nil : $0 }
    }
}
