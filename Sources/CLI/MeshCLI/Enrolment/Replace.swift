// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshSetup
import MeshTrust

struct Replace: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace", abstract: "Create a ticket for a host that replaces a server.",
        discussion: """
            The ticket has the old server's name, site, groups and seeds. Once the new host has \
            joined, the old server is shown as left. If it comes back, its unsent records are \
            still collected. For a site of the fleet file, the ticket also brings the settings \
            and a TLS certificate.

            Example:
              meshctl replace shop1/a --keys ./keys --out a.ticket
            """)

    @Argument(help: "The server: NAME, SITE/NAME or the name of its ticket.") var old: String
    @OptionGroup var keys: KeysOption
    @Option(help: "A seed (HOST:PORT). Repeatable. Default: the fleet's and the old ticket's.")
    var seed: [String] = []
    @Option(help: "The ticket file to write.") var out: String

    @Option(repeating: "the server's name") var consent: Consent
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { .tickets }

    func run() async throws {
        let folder = try keys.folder(for: connection)
        let client = try connection.client()
        let known: Ticket = try await showOldTicket(in: folder, client)
        // A token that may read certificates need not be allowed to read fleet changes.
        var fleet = FleetState()
        do {
            fleet = try await FleetOverview.state(at: client, root: folder.root())
        } catch {
            Console.warn(
                "the ticket may have outdated groups and settings: \(Failure.message(of: error))")
        }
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
            Console.warn("no seeds are known for this server; give --seed to reach the centre")
        }
        var order = TicketOrder(
            site: known.site, node: known.node, isCentral: known.isCentral, groups: known.groups,
            seeds: seeds, needsApproval: known.needsApproval)
        if let role = known.shard { order.partition = (known.servedRange ?? .all, role) }
        if let fault = order.problem { throw ValidationError(fault) }
        _ = try SeedsCommand.addresses(seed)
        // The old ticket's details may come from the connected server, so they were shown.
        try consent.require(
            ["the host that joins with this ticket takes the place of \(known.fullName)"]
                + DraftFile.risks(ofReplacing: out, with: .ticket(for: order.server)),
            naming: known.node)
        try SigningClock(.ticket, in: folder).advance(to: IssuedTicket(known).created)
        try folder.makeTicket(order, to: out, fleet: fleet)
    }

    private func showOldTicket(in folder: KeyDirectory, _ client: NodeClient) async throws -> Ticket
    {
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
