// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Assigns each server name of a site to the node with the newest enrolment ticket for that name.
/// This is how a replacement takes over from the server that it replaces.
struct NameHolders {
    /// The newest ticket that a node has presented. It frees the name of any earlier ticket.
    private struct Claim {
        let serial: [UInt8]
        /// Nil if the ticket was revoked or the name was released.
        var name: String?
    }

    struct Change: Equatable {
        /// The node that loses the name to a later ticket.
        var displaced: NodeID?
        /// The node that regains a name that the claimant has given up.
        var reinstated: NodeID?
    }

    private var claims: [NodeID: Claim] = [:]
    private var holders: [String: NodeID] = [:]

    /// Returns `SITE/NAME`, or nil if the node claims no name.
    func name(of node: NodeID) -> String? { claims[node]?.name }

    /// The serial of a node's newest ticket. Serials sort by the time of the ticket's creation.
    func serial(of node: NodeID) -> [UInt8]? { claims[node]?.serial }

    func hasName(_ node: NodeID) -> Bool {
        claims[node]?.name.map { holders[$0] == node } ?? false
    }

    /// Records a member's ticket. A revoked ticket (`isCancelled`) grants no name.
    mutating func claim(_ certificate: Certificate, isCancelled: Bool = false) -> Change {
        let serial = certificate.ticket.serial
        var change = Change()
        if let known = claims[certificate.node], serial.lexicographicallyPrecedes(known.serial) {
            return change
        }
        let name = isCancelled ? nil : certificate.ticket.fullName
        if claims[certificate.node]?.name != name { change.reinstated = freeName(certificate.node) }
        claims[certificate.node] = Claim(serial: serial, name: name)
        guard let name else { return change }
        guard let holder = holders[name], holder != certificate.node else {
            holders[name] = certificate.node
            return change
        }
        let isLater = claims[holder].map { $0.serial.lexicographicallyPrecedes(serial) } ?? true
        if isLater { holders[name] = certificate.node }
        change.displaced = isLater ? holder : certificate.node
        return change
    }

    func isNewerThanKnownTicket(_ certificate: Certificate) -> Bool {
        serial(of: certificate.node)?.lexicographicallyPrecedes(certificate.ticket.serial) ?? true
    }

    func isNewestTicket(of node: NodeID, absentFrom serials: [[UInt8]]) -> Bool {
        claims[node].map { !serials.contains($0.serial) } ?? false
    }

    /// Withdraws a node's claim, and returns the node that regains the name, if any does.
    mutating func freeName(_ node: NodeID) -> NodeID? {
        guard let name = claims[node]?.name else { return nil }
        claims[node]?.name = nil
        guard holders[name] == node else { return nil }
        let reinstated = claims.filter { $0.value.name == name }
            .max { $0.value.serial.lexicographicallyPrecedes($1.value.serial) }?.key
        holders[name] = reinstated
        return reinstated
    }

    /// The other node that now holds a certificate's name, if there is one.
    func successor(of certificate: Certificate) -> NodeID? {
        holders[certificate.ticket.fullName].flatMap { $0 == certificate.node ? nil : $0 }
    }
}
