// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Assigns each server name of a site to the node with the newest enrolment ticket for that name.
/// This is how a replacement takes over from the server that it replaces.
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

    /// The newest ticket that a node has presented. It frees the name of any earlier ticket.
    private struct Claim {
        let serial: [UInt8]
        /// Nil if the ticket was cancelled or the name was released.
        var name: Name?
    }

    struct Change: Equatable {
        /// The node that loses the name to a later ticket.
        var displaced: NodeID?
        /// The node that regains a name that the claimant has given up.
        var reinstated: NodeID?
    }

    private var newest: [NodeID: Claim] = [:]
    private var holders: [Name: NodeID] = [:]

    /// Returns `SITE/NAME`, or nil if the node claims no name.
    func name(of node: NodeID) -> String? { newest[node]?.name?.description }

    /// The serial of a node's newest ticket. Serials sort by the time of the ticket's creation.
    func serial(of node: NodeID) -> [UInt8]? { newest[node]?.serial }

    func hasName(_ node: NodeID) -> Bool {
        newest[node]?.name.map { holders[$0] == node } ?? false
    }

    /// Records the ticket in a member's certificate.
    ///
    /// - Parameter isCancelled: whether the ticket was revoked, so that it grants no name.
    mutating func claim(_ certificate: Certificate, isCancelled: Bool = false) -> Change {
        let serial = certificate.ticket.serial
        var change = Change()
        if let known = newest[certificate.node], serial.lexicographicallyPrecedes(known.serial) {
            return change
        }
        let name = isCancelled ? nil : Name(certificate.ticket)
        if newest[certificate.node]?.name != name { change.reinstated = freeName(certificate.node) }
        newest[certificate.node] = Claim(serial: serial, name: name)
        guard let name else { return change }
        guard let holder = holders[name], holder != certificate.node else {
            holders[name] = certificate.node
            return change
        }
        let isLater = newest[holder].map { $0.serial.lexicographicallyPrecedes(serial) } ?? true
        if isLater { holders[name] = certificate.node }
        change.displaced = isLater ? holder : certificate.node
        return change
    }

    func isNewer(_ certificate: Certificate) -> Bool {
        newest[certificate.node].map {
            $0.serial.lexicographicallyPrecedes(certificate.ticket.serial)
        } ?? true
    }

    /// Whether the serial of the newest ticket that a node has presented is absent from `serials`.
    func hasNewer(_ node: NodeID, than serials: [[UInt8]]) -> Bool {
        newest[node].map { !serials.contains($0.serial) } ?? false
    }

    /// Withdraws a node's claim, and returns the node that regains the name, if any does.
    mutating func freeName(_ node: NodeID) -> NodeID? {
        guard let name = newest[node]?.name else { return nil }
        newest[node]?.name = nil
        guard holders[name] == node else { return nil }
        let reinstated = newest.filter { $0.value.name == name }
            .max { $0.value.serial.lexicographicallyPrecedes($1.value.serial) }?.key
        holders[name] = reinstated
        return reinstated
    }

    /// The other node that now holds a certificate's name, if there is one.
    func successor(of certificate: Certificate) -> NodeID? {
        holders[Name(certificate.ticket)].flatMap { $0 == certificate.node ? nil : $0 }
    }
}
