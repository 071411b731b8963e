// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshCrypto
import MeshIdentity
import MeshSetup
import MeshTrust

/// Manages the shards of the centre, which commands and the API call partitions. Each is a central
/// site that serves a hash range of the other sites.
struct PartitionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "partition", abstract: "List and split the shards of the centre.",
        subcommands: [ListAll.self, Split.self, AddServer.self])

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the partitions, and the ranges that have none.",
            discussion: """
                A shard is serving, filling (an older one still owns its range) or \
                unreachable. Exits with 2 if one is unreachable or a range is uncovered.

                Examples:
                  meshctl partition list
                  meshctl partition list --site shop1
                """)

        @OptionGroup var output: Output
        @Option(sitesOr: "all") var site: SiteSelection
        @OptionGroup var connection: Connection

        func run() async throws {
            try Sodium.start()
            let client = try connection.client()
            try await output.show {
                var view = try await client.partitions()
                if let site = site.name {
                    view.partitions.removeAll { SiteRange($0.range)?.contains(site: site) != true }
                    view.uncovered.removeAll { SiteRange($0)?.contains(site: site) != true }
                }
                try output.list(view.partitions, json: view, name: \.partition) { show(view) }
                let isHealthy =
                    view.uncovered.isEmpty && view.partitions.allSatisfy { $0.load != nil }
                return isHealthy ? .success : ExitCode(2)
            }
        }

        private func show(_ view: PartitionsView) {
            let rows = view.partitions.map { shard in
                let load = [shard.load?.sites, shard.load?.links, shard.load?.records]
                let lists = [shard.servers, shard.addresses]
                return [shard.partition, shard.range, shard.state]
                    + load.map { $0.map(String.init) ?? "?" }
                    + lists.map { $0.isEmpty ? "-" : $0.joined(separator: ",") }
            }
            output.table(
                [
                    "PARTITION", "RANGE", "STATE", "SITES", "LINKS", "RECORDS", "SERVERS",
                    "ADDRESSES",
                ],
                rows)
            for range in view.uncovered {
                Console.paragraph(
                    "! no partition covers the range \(range), so its sites have no centre (run: meshctl partition add --range \(range))"
                )
            }
        }
    }

    struct Split: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "split",
            abstract: "Issue the tickets of the shards that replace a shard.",
            discussion: """
                Divides the range of PARTITION evenly among the new shards. An unsharded \
                centre is one shard, named after its site. Join and start the new servers; they \
                fill while PARTITION keeps serving. Then run 'meshctl leave' on each server of \
                PARTITION, which hands its sites over once nothing would be lost.

                Example:
                  meshctl partition split hq --into p1=p1.example:7374 \\
                    --into p2=p2.example:7374 --seed hq.example:7374 --out-dir tickets
                """)

        @OptionGroup var keys: KeysOption
        @Argument(help: "The shard to replace.") var partition: String
        @Option(help: "A new shard, as \(NewServer.syntax). Repeatable.")
        var into: [NewServer] = []
        @Option(help: "The HOST:PORT of PARTITION, if its ticket has none. Repeatable.")
        var seed: [String] = []
        @Option(help: "The directory to write the tickets to.") var outDir: String
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .tickets }

        func validate() throws {
            guard !into.isEmpty else { throw ValidationError("give --into for each new shard") }
            guard Set(into.map(\.site)).count == into.count else {
                throw ValidationError("each --into needs a name of its own")
            }
        }

        func run() async throws {
            let planner = try await PartitionPlanner(connection.client(), seeds: seed)
            let (old, range) = try planner.find(partition)
            guard old.state == "serving" else {
                throw Failure("\(partition) is \(old.state); only a serving shard can be split")
            }
            try planner.requireNoSplit(of: old, range)
            let folder: KeyDirectory = try keys.folder(for: connection)
            try await ReinstatedServers(folder: folder, client: connection.client())
                .requireNone(in: partition)
            guard let ranges = range.divided(into: into.count) else {
                throw Failure("the range \(range) has fewer than \(into.count) slots")
            }
            for server in into { try await planner.requireUnused(server.site) }
            let orders = try zip(into, ranges).map { try planner.order($0, range: $1, near: old) }
            let paths = orders.map { "\(outDir)/\($0.site).ticket" }
            if let taken = paths.first(where: FileManager.default.fileExists) {
                throw Failure("\(taken) already exists; use that ticket, or cancel and remove it")
            }
            try FileManager.default.createPrivateDirectory(outDir)
            let tickets = try folder.makeTickets(orders, to: paths.map(SecretFile.init))
            for (index, ticket) in tickets.enumerated() {
                Console.line("\(ticket.ticket.site)  \(ranges[index])  \(paths[index])")
            }
            Console.report(
                "on each new host, run 'meshctl join TICKET' and start meshd; then run 'meshctl leave' on each server of \(partition)"
            )
        }
    }

    struct AddServer: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "add",
            abstract:
                "Issue a ticket for another server of a shard, or for an uncovered range.",
            discussion: """
                A ticket for the name of an existing server replaces that server.

                Examples:
                  meshctl partition add p1/server2=p1b.example:7374 --out server2.ticket
                  meshctl partition add p5=p5.example:7374 --range 4000-7fff --out p5.ticket
                """)

        @OptionGroup var keys: KeysOption
        @Argument(help: "The server, as \(NewServer.syntax).") var server: NewServer
        @Option(help: "The range of a new shard, such as 4000-7fff.") var range: String?
        @Option(help: "A HOST:PORT of the centre, besides those in its tickets. Repeatable.")
        var seed: [String] = []
        @Option(help: "The file to write.") var out: String
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .tickets }

        func run() async throws {
            let planner = try await PartitionPlanner(connection.client(), seeds: seed)
            let order: TicketOrder
            if let range {
                guard let slots = SiteRange(range) else {
                    throw ValidationError("--range must look like 4000-7fff, not '\(range)'")
                }
                try await planner.requireUnused(server.site)
                order = try planner.order(server, range: slots, near: nil)
            } else {
                let (partition, slots) = try planner.find(server.site)
                guard !partition.addresses.isEmpty else {
                    throw Failure(
                        "\(server.site) is not a shard (run: meshctl ticket create --central)")
                }
                order = try planner.order(server, range: slots, near: partition)
            }
            try keys.folder(for: connection).makeTicket(order, to: out, asks: true)
        }
    }
}
