// SPDX-License-Identifier: Apache-2.0

import MeshTrust

extension Console {
    static func show(_ certificate: Certificate) {
        show(certificate.ticket)
        Console.line("identity:  \(certificate.node)")
    }

    static func show(_ ticket: Ticket) {
        Console.line("server:    \(ticket.site)/\(ticket.node)")
        Console.line(
            "role:      \(ticket.isCentral ? "central (can write policies and content)" : "edge")"
        )
        if ticket.shard != nil { Console.line("range:     \(ticket.servedRange ?? .all)") }
        if !ticket.groups.isEmpty {
            Console.line("groups:    \(ticket.groups.joined(separator: ", "))")
        }
    }
}
