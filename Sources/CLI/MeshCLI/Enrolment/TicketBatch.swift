// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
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
            Servers that have had a ticket are skipped, so you can add rows and run the command \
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
    @Flag(
        help: """
            Issue a new ticket for every row whose file is missing. A host that joins with it \
            replaces any server of that name.
            """)
    var reissue: Bool = false

    func run() throws {
        let orders = try TicketTable.orders(in: file, options: table.options(), isDryRun: dryRun)
        if dryRun {
            TicketTable.show(orders)
            // A dry run needs no key directory.
            return try SimilarNames.warn(of: orders, folder: try? keys.unlockedFolder())
        }
        let folder: KeyDirectory = try keys.folder()
        let out = TicketFolder(path: outDir)
        let issued: [String: IssuedTicket] = try folder.issuedTickets().newestByServer
        for ticket in orders.compactMap({ issued[$0.server] }) where try out.hasStaged(ticket) {
            try out.file(of: ticket.server).commit()
        }
        let absent: [TicketOrder] = orders.filter { !out.file(of: $0.server).exists }
        guard !absent.isEmpty else {
            return Console.report("all \(orders.count) tickets already exist in \(outDir)")
        }
        let new: [TicketOrder] = absent.filter { reissue || issued[$0.server] == nil }
        if !new.isEmpty {
            if try FileManager.default.names(in: outDir).isEmpty {
                try SecretFile.createFolder(outDir)
            }
            _ = try folder.makeTickets(new, to: out.files(for: new))
        }
        let present: Int = orders.count - absent.count
        let earlier: Int = absent.count - new.count
        Console.report(
            "tickets written to \(outDir): \(new.count)"
                + (present > 0 ? "; already present: \(present)" : "")
                + (earlier > 0 ? "; issued earlier: \(earlier) (see --reissue)" : ""))
    }
}
