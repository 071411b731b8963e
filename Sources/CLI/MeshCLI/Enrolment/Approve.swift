// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshCore
import MeshTrust

struct Approve: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "approve",
        abstract: "Approve a server by its fingerprint, or list pending servers.",
        discussion: """
            A server whose ticket was created with --needs-approval shows its fingerprint in \
            'meshctl join' and 'meshctl peers'. Get the fingerprint from a person you trust who is \
            at that host. The list omits fingerprints, because one received over the network \
            proves nothing.

            Run this against a server that the new one connects to: a seed in its ticket, or a \
            server on the same LAN. The new server retries every 30 seconds and becomes a member \
            soon after approval.
            """)

    @OptionGroup var output: Output
    @Argument(help: "The fingerprint shown on the new server. Omit it to list pending servers.")
    var fingerprint: String?
    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { fingerprint == nil ? .verification : .signature(by: .enrol) }

    struct JSONRow: Encodable {
        let site: String
        let node: String
        let role: String
        let remote: String
        let lastHeardSeconds: Double
        let sameTicket: Int
    }

    /// A server that awaits approval, and whose certificate this command has verified.
    private struct PendingServer {
        let certificate: Certificate
        let remote: String
        let lastHeard: Double
    }

    func run() async throws {
        if fingerprint != nil { return try await run(with: keys.folder(for: connection)) }
        try await output.repeating { try await run(with: keys.unlockedFolder(for: connection)) }
    }

    private func run(with folder: KeyDirectory) async throws {
        var client: NodeClient = try connection.client()
        // An approval takes effect even while another shard is down.
        if fingerprint != nil { client = client.acceptingPartial }
        let root = try folder.root()
        // The connected server is not trusted, so certificates that fail verification are ignored.
        let pending = try await client.enrolments().waiting.compactMap { view -> PendingServer? in
            guard let bytes = Hex.decode(view.certificate),
                let certificate = try? Certificate(decoding: bytes, root: root, waiving: .approval),
                !certificate.isApproved
            else { return nil }
            return PendingServer(
                certificate: certificate, remote: view.remote, lastHeard: view.lastHeardSeconds)
        }
        guard let fingerprint else { return try list(pending) }
        guard let server = pending.first(where: { $0.certificate.fingerprint.matches(fingerprint) })
        else {
            throw Failure(
                "no pending server has that fingerprint (pending: \(pending.count)); nothing was done. The new server retries every 30 seconds, so try again. If copies of its ticket fill the pending list, cancel the ticket and create another",
                code: 4)
        }
        let certificate = server.certificate
        Console.show(certificate)
        Console.line("address:   \(server.remote)")
        let copies = Self.ticketCopies(of: certificate, among: pending)
        if copies > 0 {
            Console.line(
                "! other servers pending with a copy of this ticket: \(copies). The ticket has leaked, but they cannot join without approval"
            )
        }
        let approved = certificate.approved(by: try folder.enrolKey(of: root), in: root.meshID)
        _ = try await client.approve(approved.encoded)
        Console.report("\(certificate.ticket.site)/\(certificate.ticket.node) is approved")
        do { try ApprovalLog(folder: folder).record(approved) } catch {
            Console.warn(
                "cannot record the approval in \(folder.path) (\(Failure.message(of: error))); let the server reach the centre before you rotate the enrol key"
            )
        }
    }

    private static func ticketCopies(of certificate: Certificate, among pending: [PendingServer])
        -> Int
    {
        pending.count {
            $0.certificate.ticket.serial == certificate.ticket.serial
                && $0.certificate.node != certificate.node
        }
    }

    private func list(_ pending: [PendingServer]) throws {
        let lines = pending.map { server in
            let ticket = server.certificate.ticket
            return JSONRow(
                site: ticket.site, node: ticket.node, role: ticket.isCentral ? "central" : "edge",
                remote: server.remote, lastHeardSeconds: server.lastHeard,
                sameTicket: Self.ticketCopies(of: server.certificate, among: pending))
        }
        try output.list(lines, json: lines, name: { "\($0.site)/\($0.node)" }) {
            let rows = lines.map { line in
                [
                    "\(line.site)/\(line.node)", line.role, line.remote,
                    Console.age(line.lastHeardSeconds),
                    line.sameTicket > 0 ? "copied" : "-",
                ]
            }
            output.table(["SERVER", "ROLE", "CALLS FROM", "LAST", "TICKET"], rows)
        }
    }
}
