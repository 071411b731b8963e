// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshClient
import MeshCore
import MeshCrypto
import MeshSetup
import MeshTrust

/// What is in the way.
struct Why: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "why", abstract: "Explain why a server or a namespace is not in sync.",
        discussion: """
            Prints the first cause and what to do about it. Exits with 0 for in_step (in sync) and \
            relayed (in sync through another server), with 2 for behind, and with 3 for every other \
            code, such as unreachable, wrong_mesh, revoked, locked, disk_full, disk_stalled, \
            clock_suspect, certificate_expired or content_failed.

            Examples:
              meshctl why shop1/a
              meshctl why orders
              meshctl why centre.example:7374
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output
    @Argument(
        help:
            "A server (NAME or SITE/NAME), a namespace, a scope such as orders@site/s12, a connector ([SITE/]BRIDGE/CONNECTOR), or a dialled HOST:PORT."
    ) var subject: String

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            try Self.show(try await client.why(subject), output)
        }
    }

    /// Prints an answer.
    ///
    /// - Returns: the exit code.
    static func show(_ view: WhyView, _ output: Output) throws -> ExitCode {
        switch output.output {
        case .json, .ndjson: try Console.json(view)
        case .name: Console.line(view.code.rawValue)
        case .table, .wide:
            let verdict: String =
                Console.isTerminal && view.code == .inStep ? "In sync" : view.code.rawValue
            Console.paragraph("\(verdict): \(view.detail)")
            for address in view.addresses {
                let end = address.error.map { "failed \(address.failures) times: \($0)" }
                Console.paragraph("  \(address.rung) \(address.address)  \(end ?? "ok")")
            }
            if let next = view.next { Console.paragraph("next: \(next)") }
        }
        return view.isFine ? .success : ExitCode(view.code == .behind ? 2 : 3)
    }
}

/// How servers find each other, rung by rung.
struct Discovery: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "discovery", abstract: "Show how this server finds its peers.",
        discussion: """
            Lists the multicast beacons on each interface and every address that is dialled. Lines \
            that start with ! are problems; the exit code is then 2.

            Example:
              meshctl discovery
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            try Self.show(try await client.discovery(), output)
        }
    }

    /// Prints an answer.
    ///
    /// - Returns: the exit code.
    static func show(_ view: DiscoveryView, _ output: Output) throws -> ExitCode {
        switch output.output {
        case .json, .ndjson: try Console.json(view)
        case .name: for address in view.addresses { Console.line(address.address) }
        case .table, .wide: table(view, output)
        }
        return view.causes.isEmpty ? .success : ExitCode(2)
    }

    private static func table(_ view: DiscoveryView, _ output: Output) {
        let interfaces = view.interfaces.map { one in
            [
                one.name, one.address, "\(one.sent)", "\(one.own)", "\(one.heard)",
                Console.age(one.heardSeconds),
            ]
        }
        output.table(
            ["INTERFACE", "ADDRESS", "SENT", "LOOPED-BACK", "RECEIVED", "LAST-RECEIVED"],
            interfaces)
        if !view.addresses.isEmpty {
            Console.line()
            let rows = view.addresses.map { one in
                [
                    one.rung.rawValue, one.address, one.node ?? "-", "\(one.dials)",
                    "\(one.failures)",
                    one.error ?? "-",
                ]
            }
            output.table(
                ["SOURCE", "ADDRESS", "NODE", "ATTEMPTS", "FAILURES", "ERROR"], rows,
                optional: ["ATTEMPTS"])
        }
        Console.problems(view.causes, issues: view.issues)
    }
}

/// Ends this node's part in the mesh.
struct Leave: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave", abstract: "Remove this server from the mesh permanently.",
        discussion: """
            Refuses writes, waits up to 15 s until a linked server holds all of this server's \
            records, and then stops meshd. The data stays on disk, but meshd will not start on it \
            again. Content that was published here is not handed over: check 'meshctl content \
            status' first.

            A central server of a partitioned mesh first waits until the other partitions have \
            filled. It then sends its sites to them, and waits for its last records to arrive \
            there. Each wait lasts up to 20 s.

            Example:
              meshctl leave
            """)

    @OptionGroup var connection: Connection
    @Flag(
        help:
            "Leave even if no peer holds all records. Those that exist only here are never replicated."
    )
    var force = false

    func run() async throws {
        let client: NodeClient = try connection.client()
        if !force { try await confirmLossOfDiscards(client) }
        let view = try await client.leave(force: force)
        Console.complain(
            view.heir.map { heir in
                let verb = heir.contains(",") ? "hold" : "holds"
                return "left the mesh; \(heir) \(verb) all records of this server"
            }
                ?? "left the mesh without handing over its records")
    }

    /// Discarded records do not replicate, so no peer takes them over.
    private func confirmLossOfDiscards(_ client: NodeClient) async throws {
        let open: [IncidentView]
        do {
            open = try await IncidentClient(client).list(site: nil).incidents
                .filter { $0.kind == "discarded" && $0.acknowledged == nil }
        } catch let problem as Problem {
            // Release 0.3.0 has no such route, and keeps no discarded records.
            if problem.status != 404 {
                Console.complain("warning: cannot check for discarded records: \(problem.detail)")
            }
            return
        }
        if open.isEmpty { return }
        let own: StatusView = try await client.status()
        let kept: [String] = open.filter { $0.reporters.contains("\(own.site)/\(own.node)") }.map(
            \.id)
        if kept.isEmpty { return }
        Console.complain(
            "warning: this server keeps the records of \(kept.joined(separator: ", ")), which 'meshctl incidents export' cannot fetch once it has left; export them first, then run 'meshctl incidents ack'"
        )
        guard isatty(STDIN_FILENO) == 1 else { return }
        try Console.demand(own.node, given: nil, to: "leave without them")
    }
}

/// A new box for an old place.
struct Replace: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace", abstract: "Create a ticket for a host that replaces a server.",
        discussion: """
            The ticket has the old server's name, site, groups and seeds. Once the new host has \
            joined, the old server is shown as left. If it comes back, its unsent records are \
            still collected.

            Example:
              meshctl replace shop1/a --keys ./keys --out a.ticket
            """)

    @OptionGroup var connection: Connection
    @Argument(help: "The server: NAME, SITE/NAME or the name of its ticket.") var old: String
    @OptionGroup var keys: KeysOption
    @Option(help: "A seed (HOST:PORT). Repeatable. Default: the fleet's and the old ticket's.")
    var seed: [String] = []
    @Option(help: "The ticket file to write.") var out: String

    @Option(help: "The server's name, to confirm without a prompt.")
    var confirm: String?

    func run() async throws {
        try Sodium.start()
        let folder = try keys.folder(for: connection)
        let client = try connection.client()
        let known: Ticket = try await showOldTicket(in: folder, client)
        // A token that may read certificates need not be allowed to read fleet changes.
        let fleet =
            (try? await FleetOverview.state(at: client, root: folder.root())) ?? FleetState()
        let changes: [String: Bool] = known.isCentral ? [:] : fleet.groups(of: known.site)
        let groups: [String] = Set(known.groups + changes.keys).filter { changes[$0] ?? true }
            .sorted()
        if groups != known.groups {
            Console.line(
                "groups after fleet changes: \(groups.isEmpty ? "none" : groups.joined(separator: ", "))"
            )
        }
        let seeds =
            seed.isEmpty
            ? try TicketSeeds(folder: folder).inherited(from: known, fleet: fleet) : seed
        if !seeds.isEmpty { Console.line("seeds:     \(seeds.joined(separator: ", "))") }
        if seeds.isEmpty, !known.isCentral {
            Console.complain(
                "! no seeds are known for this server; give --seed to reach the centre")
        }
        var order = TicketOrder(
            site: known.site, node: known.node, isCentral: known.isCentral, groups: known.groups,
            seeds: seeds, needsApproval: known.needsApproval)
        if let role = known.partition { order.partition = (known.servedRange ?? .all, role) }
        if let fault = order.fault { throw ValidationError(fault) }
        // The server cannot add rights to a ticket that the command line describes completely.
        let isExplicit =
            old == "\(known.site)/\(known.node)" && !known.isCentral && known.groups.isEmpty
        try Console.demand(
            known.node, given: confirm, to: "create the ticket", allowsNoInput: isExplicit)
        try SigningClock(.ticket, in: folder).advance(to: IssuedTicket(known).created)
        try folder.makeTicket(order, to: out)
    }

    private func showOldTicket(in folder: KeyFolder, _ client: NodeClient) async throws -> Ticket {
        switch try await ServerLookup(folder: folder, client: client).find(old) {
        case .known(let certificate, _):
            Console.line("The new ticket will replace:")
            Console.show(certificate)
            return certificate.ticket
        case .unseen(let tickets):
            guard let newest = tickets.max(by: { $0.created < $1.created }),
                let ticket = try TicketBodies(folder: folder).bySerial()[newest.serial]
            else {
                throw Failure(
                    "no server '\(old)' is known here, and \(folder.path) lacks its role and groups; run 'meshctl ticket create' with its site and name instead",
                    code: 4)
            }
            Console.line("The new ticket will replace a server that is known only by its ticket:")
            Console.show(ticket)
            return ticket
        }
    }
}
