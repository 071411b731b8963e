// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// Manages tickets: the signed, secret files with which a new server joins the mesh.
struct TicketCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ticket", abstract: "Create, list and cancel enrolment tickets.",
        subcommands: [Create.self, TicketBatch.self, ListAll.self, Cancel.self])

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create a ticket that enrols one server.",
            discussion:
                """
                Keep the ticket secret: anyone who has it can join the mesh as that server.

                Example:
                  meshctl ticket create --site shop1 --node server1 \\
                    --seed hq.example:7374 --out server1.ticket
                """)

        @OptionGroup var keys: KeysOption
        @Option(help: "The site that the server belongs to.") var site: String
        @Option(help: "The name of the server.") var node: String
        @Flag(help: "Make it a central server, with access to all data.") var central = false
        @Option(help: "A group that the server belongs to. Repeatable.") var group: [String] = []
        @Option(help: "A HOST:PORT to connect to across the WAN. Repeatable.")
        var seed: [String] = []
        @Flag(
            help: """
                Require approval before the server becomes a member: 'meshctl join' prints a \
                fingerprint, which you pass to 'meshctl approve'. A stolen copy of the ticket is \
                then useless.
                """)
        var needsApproval = false
        @Option(help: "The file to write.") var out: String

        private var order: TicketOrder {
            TicketOrder(
                site: site, node: node, isCentral: central, groups: group, seeds: seed,
                needsApproval: needsApproval)
        }

        func validate() throws {
            if let fault = order.problem { throw ValidationError(fault) }
            _ = try SeedsCommand.addresses(seed)
        }

        func run() throws {
            try keys.folder().makeTicket(order, to: out, asks: true)
            guard seed.isEmpty, !central else { return }
            Console.report(
                "the ticket has no --seed, so the server can find the centre only on its LAN, through a neighbour or with mesh.seeds"
            )
        }
    }

    struct ListAll: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List issued tickets and their state.",
            discussion: """
                A ticket is shown as used if the connected server has a certificate issued with \
                it. A server that has joined but has not yet connected to the mesh still appears \
                as unused.

                Example:
                  meshctl ticket list --unused
                """)

        @OptionGroup var output: Output
        @OptionGroup var keys: KeysOption
        @Flag(help: "Show only unused tickets.") var unused = false
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .verification }

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let tickets = try await IssuedTickets(
                keys.unlockedFolder(for: connection), connection.client())
            let shown = tickets.all.filter { !unused || tickets.state(of: $0) == .unused }
            let items = shown.map(tickets.jsonRow)
            try output.list(items, json: items, names: shown.map(\.name)) {
                let rows = items.map {
                    [$0.ticket, "\($0.site)/\($0.node)", Console.date($0.createdMs), $0.state]
                }
                output.table(["TICKET", "SERVER", "MADE", "STATE"], rows)
            }
        }
    }

    struct Cancel: KeyedCommand {
        static let risk: String =
            "any server that joined with one of these tickets but has not yet connected will be removed"
        static let configuration = CommandConfiguration(
            commandName: "cancel", abstract: "Cancel tickets so that they can no longer be used.",
            discussion: """
                Signs a revocation with the revoke key and sends it to the connected server, which \
                replicates it. An offline site receives it when it reconnects, or from a file (see \
                'meshctl trust export').

                A ticket that is known to be used cannot be cancelled. However, a server may have \
                joined without the connected server knowing, for example during a WAN outage. That \
                server loses its membership and stops accepting writes when the revocation reaches \
                it.

                Example:
                  meshctl ticket cancel --older-than 30
                """)

        @Argument(help: "Ticket names, as shown by 'meshctl ticket list'.") var tickets: [String] =
            []
        @OptionGroup var keys: KeysOption
        @Option(duration: .days, help: "Cancel all unused tickets older than this many days.")
        var olderThan: UInt64?
        @Option(repeating: "the word 'cancel'") var consent: Consent
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .signature(by: .revoke) }

        func validate() throws {
            guard tickets.isEmpty != (olderThan == nil) else {
                throw ValidationError("give either ticket names or --older-than DAYS")
            }
        }

        func run() async throws {
            let (folder, client) = (try keys.folder(for: connection), try connection.client())
            let issued = try await IssuedTickets(folder, client)
            let chosen = try olderThan.map { issued.unused(olderThan: $0) } ?? named(issued)
            for ticket in chosen {
                Console.line(
                    "\(ticket.name)  \(ticket.server), created \(Console.date(ticket.created))")
            }
            guard !chosen.isEmpty else { return Console.report("no tickets to cancel") }
            try consent.require([Self.risk], naming: "cancel")
            try await folder.cancelUnused(chosen, at: client)
            Console.report("tickets cancelled: \(chosen.count)")
        }

        private func named(_ issued: IssuedTickets) throws -> [IssuedTicket] {
            try Set(tickets).sorted().map { name in
                guard let ticket = issued.all.first(where: { $0.name == name }) else {
                    throw Failure(
                        "no ticket '\(name)' was issued from \(try keys.folder(for: connection).path) (run: meshctl ticket list)",
                        code: 4)
                }
                switch issued.state(of: ticket) {
                case .unused: return ticket
                case .cancelled: throw Failure("ticket '\(name)' is already cancelled")
                case .used(let node):
                    throw Failure(
                        "ticket '\(name)' was used by \(ticket.site)/\(ticket.node) (\(node)); to remove that server, run 'meshctl revoke'"
                    )
                }
            }
        }
    }
}

/// The tickets that a key directory has issued, and whether each is unused, used or cancelled.
struct IssuedTickets {
    enum State: Equatable {
        case unused, cancelled
        case used(by: String)

        var text: String {
            switch self {
            case .unused: "unused"
            case .cancelled: "cancelled"
            case .used(let node): "used by \(node)"
            }
        }
    }

    struct JSONRow: Encodable {
        let ticket: String
        let site: String
        let node: String
        let createdMs: UInt64
        let state: String
    }

    let all: [IssuedTicket]
    private var users: [[UInt8]: String] = [:]
    private var cancelled: Set<[UInt8]> = []

    /// Fetches certificates and revocations, and ignores those that fail verification against the
    /// directory's root document.
    init(_ folder: KeyDirectory, _ client: NodeClient) async throws {
        try Sodium.start()
        let root = try folder.root()
        all = try folder.issuedTickets()
        for text in try await client.allCertificates().certificates {
            guard let bytes = Hex.decode(text),
                let certificate = try? Certificate(decoding: bytes, root: root)
            else { continue }
            users[certificate.ticket.serial] = String(certificate.node.description.prefix(8))
        }
        for view in try await client.revocations().revocations {
            guard let bytes = Hex.decode(view.document),
                let revocation = try? Revocation(decoding: bytes, root: root)
            else { continue }
            cancelled.formUnion(revocation.serials)
        }
        let unknown: Int = Set(users.keys).subtracting(all.map(\.serial)).count
        if unknown > 0 {
            Console.warn(
                "\(folder.path) lacks the tickets of \(Console.count(unknown, "server")), which another copy of the keys has issued (run: meshctl keys refresh)"
            )
        }
    }

    func state(of ticket: IssuedTicket) -> State {
        if cancelled.contains(ticket.serial) { return .cancelled }
        return users[ticket.serial].map { .used(by: $0) } ?? .unused
    }

    func jsonRow(_ ticket: IssuedTicket) -> JSONRow {
        JSONRow(
            ticket: ticket.name, site: ticket.site, node: ticket.node, createdMs: ticket.created,
            state: state(of: ticket).text)
    }

    func unused(olderThan days: UInt64) -> [IssuedTicket] {
        let now = SigningClock.now
        let (age, overflows) = days.multipliedReportingOverflow(by: 86_400_000)
        guard !overflows, age <= now else { return [] }
        return all.filter { state(of: $0) == .unused && $0.created < now - age }
    }
}

extension KeyDirectory {
    private static let ticketsFile = "tickets"

    /// Appends to the list of issued tickets. Call it before the tickets are handed out.
    func recordIssued(_ tickets: [IssuedTicket]) throws {
        let lines = try issuedTickets() + tickets
        let text = lines.map { $0.line + "\n" }.joined()
        try write(Array(text.utf8), Self.ticketsFile)
    }

    func issuedTickets() throws -> [IssuedTicket] {
        let fault: String = "malformed ticket entry; restore the file from a backup"
        return try entries(in: Self.ticketsFile, fault: fault) { IssuedTicket(line: $0) }
    }

    func cancelUnused(_ tickets: [IssuedTicket], at client: NodeClient) async throws {
        try await cancel(tickets, reason: "unused tickets cancelled", at: client)
    }

    /// Signs and sends revocations of the tickets, with up to `Revocation.serialsMax` in each.
    func cancel(_ tickets: [IssuedTicket], reason: String, at client: NodeClient) async throws {
        let (key, mesh) = try revokeKey()
        let now = SigningClock.now
        for batch in tickets.chunks(of: Revocation.serialsMax) {
            let revocation = Revocation(
                of: .zero, created: now, reason: reason, cutoffs: [],
                serials: batch.map(\.serial), key: key, mesh: mesh)
            _ = try await client.revoke(revocation.encoded)
        }
    }
}
