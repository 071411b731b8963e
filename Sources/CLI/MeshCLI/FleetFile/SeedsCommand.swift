// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshCore
import MeshTrust

struct SeedsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "seeds", abstract: "Change the addresses at which sites reach the centre.",
        subcommands: [SetAll.self, Show.self])

    static func addresses(_ seeds: [String]) throws -> [Address] {
        let addresses: [Address] = try seeds.map(Address.init(seed:))
        guard Set(addresses).count <= TicketFile.seedsMax else {
            throw ValidationError("give at most \(TicketFile.seedsMax) seeds")
        }
        return Set(addresses).sorted()
    }

    static func risks(from old: [Address], to new: [Address]) -> [String] {
        old.filter { !new.contains($0) }.map { "servers will stop using the seed \($0)" }
    }

    struct SetAll: KeyedCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Replace the seeds of every server.",
            discussion: """
                Signs the list with the enrol key and sends it to the connected server, which \
                replicates it. Each server keeps its previous seeds until one of the new ones has \
                led to a central server, so run this before the centre moves. Addresses in a \
                server's own mesh.seeds setting always stay in use.

                Example:
                  meshctl seeds set centre.example:7374 standby.example:7374
                """)

        @Argument(help: "The HOST:PORT of each central server.") var seeds: [String]
        @OptionGroup var keys: KeysOption
        @OptionGroup var connection: Connection

        var keyUse: KeyUse? { .signature(by: .enrol) }

        func validate() throws { _ = try SeedsCommand.addresses(seeds) }

        func run() async throws {
            let (client, folder) = (try connection.client(), try keys.folder(for: connection))
            let fleet = try await FleetOverview(client.acceptingPartial, root: try folder.root())
            let addresses = try SeedsCommand.addresses(seeds)
            guard !fleet.state.isSettled(at: .seeds(addresses)) else {
                return Console.report("these are already the fleet's seeds; nothing was signed")
            }
            try Consent.require(SeedsCommand.risks(from: fleet.state.seeds, to: addresses))
            try await FleetSigner(folder: folder).submit(
                .seeds(addresses), after: fleet.state, to: client)
            Console.report("set the seeds; to see where they work, run: meshctl seeds show")
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Show the fleet's seeds, and which servers use them.",
            discussion: """
                Run this against a central server. Exits with 2 until every server is done.

                States, with their names in JSON:
                  done                 applied    The server has reached a new seed.
                  waiting (unreached)  unreached  None of the new seeds has worked yet.
                  waiting              pending    It has not confirmed the change.
                """)

        private struct Row: Encodable {
            let site: String
            let node: String
            let status: FleetChangesView.Status
        }

        private struct Report: Encodable {
            let seeds: [String]
            let changedMs: UInt64?
            let servers: [Row]
        }

        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = try connection.client()
            try await output.show {
                let fleet = try await FleetOverview(client)
                let report = Report(
                    seeds: fleet.state.seeds.map(\.description),
                    changedMs: fleet.state.seedChange?.created,
                    servers: fleet.servers.map {
                        Row(site: $0.site, node: $0.node, status: $0.seedsStatus)
                    })
                try show(report)
                let isApplied = report.servers.allSatisfy { $0.status == .applied }
                return isApplied && !fleet.isPartial ? .success : ExitCode(2)
            }
        }

        private func show(_ report: Report) throws {
            try output.list(report.servers, json: report, names: report.seeds) {
                guard let changed = report.changedMs else {
                    return Console.line("no seeds were set; each server uses those of its ticket")
                }
                if !output.noHeaders {
                    Console.line("seeds:    \(report.seeds.joined(separator: " "))")
                    Console.line("changed:  \(Console.date(changed))")
                    Console.line()
                }
                output.table(
                    ["SITE", "NODE", "STATUS"],
                    report.servers.map { [$0.site, $0.node, ProgressWord.of($0.status.rawValue)] })
            }
        }
    }
}
