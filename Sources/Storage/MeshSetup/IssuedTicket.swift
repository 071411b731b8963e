// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// An entry in the key directory's log of issued enrolment tickets.
package struct IssuedTicket {
    package let serial: [UInt8]
    /// The time of issue, which a ticket carries in the first six bytes of its serial.
    package let created: UInt64
    package let site: String
    package let node: String

    /// The hash of the signed ticket. Someone who steals the enrol key can sign another ticket with
    /// the same serial, but not with the same hash.
    package let ticketHash: Digest?

    /// A short name for display, taken from the random end of the serial.
    package var name: String { Hex.encode(serial.suffix(6)) }

    package var line: String {
        "\(Hex.encode(serial)) \(created) \(site) \(node)"
            + (ticketHash.map { " \($0)" } ?? "")
    }

    package init(_ ticket: Ticket) {
        serial = ticket.serial
        created = ticket.serial.prefix(6).reduce(0) { $0 << 8 | UInt64($1) }
        (site, node) = (ticket.site, ticket.node)
        ticketHash = Allowlist.entry(of: ticket.body, for: .ticket)
    }

    package init?(line: Substring) {
        let parts = line.split(separator: " ")
        guard (4...5).contains(parts.count), let serial = Hex.decode(String(parts[0])),
            serial.count == Ticket.serialByteCount, let created = UInt64(parts[1])
        else { return nil }
        (self.serial, self.created) = (serial, created)
        (site, node) = (String(parts[2]), String(parts[3]))
        let hash = parts.count == 5 ? Hex.decode(String(parts[4])).flatMap { Digest($0) } : nil
        guard parts.count == 4 || hash != nil else { return nil }
        ticketHash = hash
    }
}
