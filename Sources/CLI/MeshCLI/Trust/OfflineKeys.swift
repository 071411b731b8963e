// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshClient
import MeshCore
import MeshProcess
import MeshTrust

/// What commands that hold keys believe: what the mesh's keys have signed, and of a server's other
/// words only what they show and a person confirms. The article `TrustDocuments` lists it.
extension KeyFolder {
    /// The certificates of a server, as another server has them, verified up to the root document
    /// in the folder.
    ///
    /// - Throws: where the server that is asked names one that is not called `subject`.
    func certificates(
        of subject: String, from client: NodeClient
    ) async throws -> (newest: Certificate, all: [Certificate]) {
        let root = try root()
        let view = try await client.certificates(subject)
        var newest: Certificate?
        var all: [Certificate] = []
        for text in view.certificates {
            guard let bytes = Hex.decode(text) else {
                throw Failure("the server returned a malformed certificate for '\(subject)'")
            }
            let certificate: Certificate
            do { certificate = try Certificate(decoding: bytes, root: root) } catch {
                throw Failure(
                    "the certificate that the server returned for '\(subject)' failed verification: \(error)"
                )
            }
            let ticket = certificate.ticket
            all.append(certificate)
            if let newest, newest.node != certificate.node {
                throw Failure(
                    "the server returned certificates of two different servers; nothing was done")
            }
            if newest.map({ $0.ticket.serial.lexicographicallyPrecedes(ticket.serial) }) ?? true {
                newest = certificate
            }
        }
        guard let newest else {
            throw Failure("the server returned no certificate for '\(subject)'")
        }
        let ticket = newest.ticket
        let id = newest.node.description
        guard
            ticket.node == subject || "\(ticket.site)/\(ticket.node)" == subject
                || (subject.count >= 8 && id.hasPrefix(subject))
        else {
            throw Failure(
                "requested '\(subject)', but the server returned \(ticket.site)/\(ticket.node) (\(id)); nothing was done"
            )
        }
        return (newest, all)
    }
}

extension Console {
    /// Says who a server is, by its certificate.
    static func show(_ certificate: Certificate) {
        show(certificate.ticket)
        Console.line("identity:  \(certificate.node)")
    }

    static func show(_ ticket: Ticket) {
        Console.line("server:    \(ticket.site)/\(ticket.node)")
        Console.line(
            "role:      \(ticket.isCentral ? "central (can write policies and content)" : "edge")"
        )
        if ticket.partition != nil { Console.line("range:     \(ticket.servedRange ?? .all)") }
        if !ticket.groups.isEmpty {
            Console.line("groups:    \(ticket.groups.joined(separator: ", "))")
        }
    }

    /// Has the operator type a server's name: what keys sign can't be taken back.
    ///
    /// - Parameter given: the name, where the command line gave it.
    static func demand(_ name: String, given: String?, to act: String, allowsNoInput: Bool = false)
        throws
    {
        if let given {
            guard given == name else {
                throw Failure("--confirm must be '\(name)'; nothing was done")
            }
            return
        }
        StandardStream.errors.write("type '\(name)' to \(act): ".utf8)
        let answer = readLine()
        if answer == nil, allowsNoInput, isatty(STDIN_FILENO) == 0 { return }
        guard answer?.stripped == name else {
            throw Failure("not confirmed; nothing was done")
        }
    }
}
