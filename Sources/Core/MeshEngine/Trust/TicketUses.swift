// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshTrust

/// Records which node used each enrolment ticket, and which tickets were revoked.
///
/// A ticket admits one node, so a second user means that it was copied. This server links with the
/// node that it saw first, and reports both. Only an operator can tell which one to revoke.
struct TicketUses {
    enum Claim: Equatable {
        case firstUse
        /// Another node presented the ticket first, in this certificate.
        case alreadyUsed(Certificate)
    }

    static let reusesMax = 64

    private var firstUsers: [[UInt8]: Certificate] = [:]
    private var revocations: [[UInt8]: Revocation] = [:]
    /// The reused tickets that are reported to the operator, by the node that came second.
    private(set) var reusedTickets: [NodeID: TicketReuse] = [:]

    /// Records the use of a certificate's ticket. `isNew` is true if that adds a reuse to report.
    mutating func claim(_ certificate: Certificate) -> (claim: Claim, isNew: Bool) {
        guard let firstUser = firstUsers[certificate.ticket.serial],
            firstUser.node != certificate.node
        else {
            firstUsers[certificate.ticket.serial] = certificate
            return (.firstUse, false)
        }
        let isNew = reusedTickets[certificate.node] == nil && reusedTickets.count < Self.reusesMax
        if isNew {
            reusedTickets[certificate.node] = TicketReuse(first: firstUser, second: certificate)
        }
        return (.alreadyUsed(firstUser), isNew)
    }

    /// Revokes the tickets that a revocation lists, and returns the nodes known to have used them.
    mutating func revoke(_ revocation: Revocation) -> [NodeID] {
        for serial in revocation.serials where revocations[serial] == nil {
            revocations[serial] = revocation
        }
        let named = Set(revocation.serials)
        return firstUsers.values.filter { named.contains($0.ticket.serial) }.map(\.node)
            + reusedTickets.filter { named.contains($0.value.second.ticket.serial) }.map(\.key)
    }

    func revocation(of ticket: Ticket) -> Revocation? { revocations[ticket.serial] }

    /// Passes a revoked node's tickets to another node that has used them, if there is one.
    mutating func freeTickets(_ node: NodeID) {
        reusedTickets[node] = nil
        for (serial, certificate) in firstUsers where certificate.node == node {
            let laterUsers = reusedTickets.values.filter { $0.first.node == node }.map(\.second)
            firstUsers[serial] = laterUsers.filter { $0.ticket.serial == serial }
                .min { $0.node < $1.node }
        }
        reusedTickets = reusedTickets.filter { $0.value.first.node != node }
    }
}

package struct TicketReuse: Hashable, Sendable {
    /// The node that this server saw first, and with which it links.
    package let first: Certificate
    package let second: Certificate
}

extension TicketReuse: CustomStringConvertible {
    package var description: String {
        let ticket = second.ticket
        return "two servers joined with the ticket of \(ticket.node) at \(ticket.site): "
            + "\(first.node.description.prefix(8)) (seen first) "
            + "and \(second.node.description.prefix(8)) (rejected)"
    }
}
