// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshClient
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// Tickets: one for each new server.
struct TicketCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ticket", abstract: "Makes, shows and cancels tickets for new servers.",
        subcommands: [Create.self, TicketBatch.self, ListAll.self, Cancel.self])

    struct Create: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Makes a ticket that enrols one server.",
            discussion:
                "The ticket is a secret until it is used: whoever has it can join in its name.")

        @OptionGroup var keys: KeysOption
        @Option(help: "The site the server will stand at.") var site: String
        @Option(help: "What people will call the server.") var node: String
        @Flag(help: "Grants everything: for a server of the centre.") var central = false
        @Option(help: "A group the server belongs to; may be given again.") var group: [String] = []
        @Option(help: "An address to dial across the WAN, HOST:PORT; may be given again.")
        var seed: [String] = []
        @Flag(
            help: """
                The server is a member only once it is approved: whoever stands before it reads you the fingerprint that \
                'meshctl join' shows there, and you run 'meshctl approve'. A copy of the ticket is then worth nothing.
                """)
        var needsApproval = false
        @Option(help: "The file to write.") var out: String

        private var order: TicketOrder {
            TicketOrder(
                site: site, node: node, isCentral: central, groups: group, seeds: seed,
                needsApproval: needsApproval)
        }

        func validate() throws {
            if let fault = order.fault { throw ValidationError(fault) }
        }

        func run() throws { try keys.folder().makeTicket(order, to: out, warns: true) }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "Shows the tickets that were made, and what became of them.",
            discussion: """
                A ticket is used if the server that is asked has a certificate that was made with it, unused if it has
                none. A box that joined and has met nobody yet looks unused.
                """)

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output
        @OptionGroup var keys: KeysOption
        @Flag(help: "Only tickets that are unused.") var unused = false

        func run() async throws {
            let tickets = try await IssuedTickets(keys.folder(for: connection), connection.client())
            let shown = tickets.all.filter { !unused || tickets.state(of: $0) == .unused }
            switch output.output {
            case .name: for one in shown { Console.line(one.name) }
            case .json: try Console.json(shown.map { tickets.line($0) })
            case .ndjson: for one in shown { try Console.json(tickets.line(one)) }
            case .table, .wide:
                let rows = shown.map { one in
                    [
                        one.name, "\(one.site)/\(one.node)", Console.date(one.created),
                        tickets.state(of: one).text,
                    ]
                }
                Console.table(
                    ["TICKET", "SERVER", "MADE", "STATE"], rows, noHeaders: output.noHeaders)
            }
        }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Cancels tickets, so that nobody can join with one or with a copy of it.",
            discussion: """
                Signs with the revoke key, and hands the revocation to a server, from which it goes to all. A site that is
                cut off learns of it once its line is back, or from a stick: meshctl trust export.
                A ticket whose server is known is refused. But a server that has joined, and of which the server that is asked
                has not heard, because its line is down, is no member any more once this reaches it: its site stops writing.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "Tickets by their names in 'ticket list'.") var tickets: [String] = []
        @OptionGroup var keys: KeysOption
        @Option(help: "All unused tickets that are older than so many days.")
        var olderThan: UInt64?
        @Flag(help: "Do not ask.") var yes = false

        func validate() throws {
            guard tickets.isEmpty != (olderThan == nil) else {
                throw ValidationError("name tickets, or give --older-than DAYS")
            }
        }

        func run() async throws {
            let (folder, client) = (try keys.folder(for: connection), try connection.client())
            let issued = try await IssuedTickets(folder, client)
            let chosen = try olderThan.map { issued.unused(olderThan: $0) } ?? named(issued)
            for one in chosen {
                let server = "\(one.site)/\(one.node)"
                Console.line("\(one.name)  \(server), made \(Console.date(one.created))")
            }
            guard !chosen.isEmpty else { return Console.complain("no ticket is to be cancelled") }
            Console.line("! a server that has joined with one, and is not known yet, is taken out")
            if !yes { try Console.demand("cancel", given: nil, to: "cancel \(chosen.count)") }
            for revocation in try folder.cancel(chosen) {
                _ = try await client.revoke(revocation.encoded)
            }
            Console.complain("\(chosen.count) tickets are cancelled")
        }

        private func named(_ issued: IssuedTickets) throws -> [IssuedTicket] {
            try Set(tickets).sorted().map { name in
                let found = issued.all.filter { $0.name == name }
                guard let one = found.first else {
                    throw Failure(
                        "\(try keys.folder(for: connection).path) has made no ticket '\(name)'",
                        code: 4)
                }
                switch issued.state(of: one) {
                case .unused: return one
                case .cancelled: throw Failure("'\(name)' is cancelled already")
                case .used(let node):
                    throw Failure(
                        "'\(name)' is used: \(one.site)/\(one.node) (\(node)) is a member by it; 'meshctl revoke' takes it out"
                    )
                }
            }
        }
    }
}

/// The tickets of a key folder, and what a server knows of them by signed documents.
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

    /// A line for programs.
    struct Line: Encodable {
        let ticket: String
        let site: String
        let node: String
        let createdMs: UInt64
        let state: String
    }

    let all: [IssuedTicket]
    private var users: [[UInt8]: String] = [:]
    private var cancelled: Set<[UInt8]> = []

    /// Asks a server; what does not verify up to the root document in the folder counts for
    /// nothing.
    init(_ folder: KeyFolder, _ client: NodeClient) async throws {
        try Sodium.start()
        let root = try folder.root()
        all = try folder.issuedTickets()
        for text in try await client.allCertificates().certificates {
            guard let bytes = Hex.decode(text),
                let certificate = try? Certificate(decoding: bytes, root: root)
            else { continue }
            users[certificate.ticket.serial] = String(certificate.node.description.prefix(8))
        }
        for one in try await client.revocations().revocations {
            guard let bytes = Hex.decode(one.document),
                let revocation = try? Revocation(decoding: bytes, root: root)
            else { continue }
            cancelled.formUnion(revocation.serials)
        }
    }

    func state(of ticket: IssuedTicket) -> State {
        if cancelled.contains(ticket.serial) { return .cancelled }
        return users[ticket.serial].map { .used(by: $0) } ?? .unused
    }

    func line(_ ticket: IssuedTicket) -> Line {
        Line(
            ticket: ticket.name, site: ticket.site, node: ticket.node, createdMs: ticket.created,
            state: state(of: ticket).text)
    }

    func unused(olderThan days: UInt64) -> [IssuedTicket] {
        let now = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        let (age, isOver) = days.multipliedReportingOverflow(by: 86_400_000)
        guard !isOver, age <= now else { return [] }
        return all.filter { state(of: $0) == .unused && $0.created < now - age }
    }
}

extension KeyFolder {
    private static let noteOfTickets = "tickets"

    /// Notes tickets before anybody can have them.
    func note(_ tickets: [Ticket]) throws {
        let lines = try issuedTickets() + tickets.map { IssuedTicket($0) }
        let text = lines.map { $0.line + "\n" }.joined()
        try write(Array(text.utf8), Self.noteOfTickets)
    }

    /// Every ticket that was made with this folder.
    func issuedTickets() throws -> [IssuedTicket] {
        guard FileManager.default.fileExists(atPath: "\(path)/\(Self.noteOfTickets)") else {
            return []
        }
        let text = String(decoding: try read(Self.noteOfTickets), as: UTF8.self)
        return try text.split(separator: "\n").enumerated().map { index, line in
            guard let ticket = IssuedTicket(line: line) else {
                throw Failure("\(path)/\(Self.noteOfTickets):\(index + 1): this is no ticket")
            }
            return ticket
        }
    }

    /// Signs that nobody is a member by some tickets: documents of as many as one can name.
    func cancel(_ tickets: [IssuedTicket]) throws -> [Revocation] {
        let (key, mesh) = try revokeKey()
        let now = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        let most = Revocation.serialsMax
        return stride(from: 0, to: tickets.count, by: most).map { start in
            let some = tickets[start..<min(start + most, tickets.count)]
            return Revocation(
                of: .zero, created: now, reason: "tickets that nobody uses", cuts: [],
                serials: some.map(\.serial), key: key, mesh: mesh)
        }
    }
}
