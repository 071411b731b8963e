// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

/// Approves a server that joined with a ticket created with `--needs-approval`.
struct Approve: AsyncParsableCommand {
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

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output
    @Argument(help: "The fingerprint shown on the new server. Omit it to list pending servers.")
    var fingerprint: String?
    @OptionGroup var keys: KeysOption

    struct Line: Encodable {
        let site: String
        let node: String
        let role: String
        let remote: String
        let lastHeardSeconds: Double
        let sameTicket: Int
    }

    /// A server that awaits approval, and whose certificate this command has verified.
    private struct Box {
        let certificate: Certificate
        let remote: String
        let lastHeard: Double
    }

    func run() async throws {
        try Sodium.start()
        let folder: KeyFolder = try keys.folder(for: connection)
        var client: NodeClient = try connection.client()
        // An approval takes effect even while another shard is down.
        if fingerprint != nil { client = client.acceptingPartial }
        let root = try folder.root()
        // The connected server is not trusted, so certificates that fail verification are ignored.
        let boxes = try await client.enrolments().waiting.compactMap { view -> Box? in
            guard let bytes = Hex.decode(view.certificate),
                let card = try? Certificate(decoding: bytes, root: root, mayLack: .approval),
                !card.isApproved
            else { return nil }
            return Box(certificate: card, remote: view.remote, lastHeard: view.lastHeardSeconds)
        }
        guard let fingerprint else { return try list(boxes) }
        guard let box = boxes.first(where: { $0.certificate.fingerprint.matches(fingerprint) })
        else {
            throw Failure(
                "no pending server has that fingerprint (pending: \(boxes.count)); nothing was done. The new server retries every 30 seconds, so try again. If copies of its ticket fill the pending list, cancel the ticket and create another",
                code: 4)
        }
        let card = box.certificate
        Console.show(card)
        Console.line("address:   \(box.remote)")
        let rivals = Self.rivals(of: card, among: boxes)
        if rivals > 0 {
            Console.line(
                "! other servers pending with a copy of this ticket: \(rivals). The ticket has leaked, but they cannot join without approval"
            )
        }
        let approved = card.approved(by: try folder.enrolKey(of: root), in: root.meshID)
        _ = try await client.approve(approved.encoded)
        Console.complain("\(card.ticket.site)/\(card.ticket.node) is approved")
        do { try ApprovalLog(folder: folder).record(approved) } catch {
            Console.complain(
                "! cannot record the approval in \(folder.path) (\(Failure(of: error)?.message ?? "\(error)")); let the server reach the centre before you rotate the enrol key"
            )
        }
    }

    private static func rivals(of card: Certificate, among boxes: [Box]) -> Int {
        boxes.count {
            $0.certificate.ticket.serial == card.ticket.serial && $0.certificate.node != card.node
        }
    }

    private func list(_ boxes: [Box]) throws {
        let lines = boxes.map { box in
            let ticket = box.certificate.ticket
            return Line(
                site: ticket.site, node: ticket.node, role: ticket.isCentral ? "central" : "edge",
                remote: box.remote, lastHeardSeconds: box.lastHeard,
                sameTicket: Self.rivals(of: box.certificate, among: boxes))
        }
        switch output.output {
        case .name: for line in lines { Console.line("\(line.site)/\(line.node)") }
        case .json: try Console.json(lines)
        case .ndjson: for line in lines { try Console.json(line) }
        case .table, .wide:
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
