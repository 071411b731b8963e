// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshIdentity
import MeshSetup
import MeshTrust

struct TicketBatch: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "batch", abstract: "Create a ticket for each row of a table.",
        discussion: """
            The file is read like that of 'meshctl import'. The columns site and node are \
            required. central and approval (yes or no), and groups and seeds (space-separated), \
            are optional. Other columns are ignored with a warning:

              site,node,seeds
              s12,server1,hq.example:7374
              s12,server2,hq.example:7374

            The ticket for s12/server1 is written to s12/server1.ticket in the output directory. \
            Rows whose ticket file exists are skipped, so you can add rows and run the command \
            again. Tickets do not expire, because servers do not trust each other's clocks. Cancel \
            unused ones with 'meshctl ticket cancel --older-than DAYS'.

            Example:
              meshctl ticket batch servers.csv --out-dir tickets
            """)

    @Argument(help: "A CSV, TSV, xlsx or JSON file, or - for standard input.") var file: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The directory to write the tickets to.") var outDir: String
    @OptionGroup var table: TableFlags
    @Flag(help: "List the rows as they were understood, and create no tickets.") var dryRun = false

    func run() throws {
        let orders = try FleetTable.orders(in: file, options: table.options())
        if dryRun {
            FleetTable.show(orders)
            // A dry run needs no key directory.
            return try SimilarNames.warn(of: orders, folder: try? keys.unlockedFolder())
        }
        let missing = orders.filter { !FileManager.default.fileExists(atPath: path(of: $0)) }
        guard !missing.isEmpty else {
            return Console.report("all \(orders.count) tickets already exist in \(outDir)")
        }
        for site in Set(missing.map(\.site)) {
            try FileManager.default.createPrivateDirectory("\(outDir)/\(site)")
        }
        for (order, ticket) in zip(missing, try keys.folder().makeTickets(missing)) {
            try DataDirectory.write(Array(ticket.text.utf8), to: path(of: order), mode: 0o600)
        }
        let others = orders.count - missing.count
        Console.report(
            "tickets written to \(outDir): \(missing.count)"
                + (others > 0 ? "; already present: \(others)" : ""))
    }

    private func path(of order: TicketOrder) -> String {
        "\(outDir)/\(order.site)/\(order.node).ticket"
    }
}
