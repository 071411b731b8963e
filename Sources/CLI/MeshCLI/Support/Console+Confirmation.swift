// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshProcess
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

    /// Makes the operator type `name` to confirm an irreversible action.
    ///
    /// - Parameter given: the value of `--confirm`, which replaces the prompt.
    static func confirm(
        _ name: String, given: String?, to action: String, allowsNoInput: Bool = false
    )
        throws
    {
        if let given {
            guard given == name else {
                throw Failure("--confirm must be '\(name)'; nothing was done")
            }
            return
        }
        StandardStream.errors.write("type '\(name)' to \(action): ".utf8)
        let response = readLine()
        if response == nil, allowsNoInput, isatty(STDIN_FILENO) == 0 { return }
        guard response?.stripped == name else {
            throw Failure("not confirmed; nothing was done")
        }
    }
}
