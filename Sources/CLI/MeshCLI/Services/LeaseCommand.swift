// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient

/// Runs and inspects services that run once per site.
struct LeaseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lease", abstract: "Run a program once per site, and inspect such services.",
        subcommands: [Run.self, List.self, Drop.self, Retire.self])

    struct Run: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "run", abstract: "Run a program while this process holds a lease.",
            discussion: """
                Start this on each server. It waits for the lease, and then runs the program with \
                the fencing number in $MESH_FENCE. If the lease is lost, the program gets SIGTERM, \
                and SIGKILL before the lease expires; the command then waits again. Signals and \
                the exit status are passed on.

                Example:
                  meshctl lease run kitchen -- ./print-tickets
                """)

        @Argument(help: "The lease's name.") var name: String
        @Flag(help: "Stop unless the server reaches more than half of its site's servers.")
        var majority: Bool = false
        @Option(name: .customLong("watchdog"), help: .private) var watchedGroup: Int32?
        @OptionGroup var connection: Connection
        @Argument(parsing: .postTerminator, help: "The program and its arguments.")
        var command: [String] = []

        func run() async throws {
            if let watchedGroup { return try LeasedProcess.watch(group: watchedGroup) }
            guard !command.isEmpty else { throw ValidationError("give the program after '--'") }
            var impatient: Connection = connection
            impatient.timeout = 1
            let runner = LeaseRunner(
                client: try impatient.client(), name: name, needsMajority: majority,
                command: command)
            let status: Int32 = try await runner.run()
            if status != 0 { throw ExitCode(status) }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List a site's leases, and their failed events.",
            discussion: """
                STATE is unknown if the holder's server is unreachable or cannot write. Exits \
                with 2 if a lease is not held or has failed events.

                Example:
                  meshctl lease list --site shop1
                """)

        @OptionGroup var output: Output
        @Option(sitesOr: "the server's own site") var site: SiteSelection
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            try await output.show {
                var view = LeasesView(leases: [])
                for name in try await sites(client) {
                    view.leases += try await client.leases(site: name).leases
                }
                try output.list(view.leases, json: view, name: label) { printTable(view.leases) }
                if site.text == nil, view.leases.isEmpty {
                    Console.report("only this server's site is listed; at the centre, use --site")
                }
                let isWell: Bool = view.leases.allSatisfy {
                    $0.state == "held" && $0.failed.isEmpty
                }
                return isWell ? ExitCode.success : ExitCode(2)
            }
        }

        private func sites(_ client: NodeClient) async throws -> [String?] {
            guard site.isAll, try await client.status().role == "central" else {
                return [site.name]
            }
            let open: Set<String> = Set(try await client.sites().sites.map(\.site))
            let former: [PeerView] = try await client.peers().peers.filter { !$0.state.isMember }
            for closed in Set(former.map(\.site)).subtracting(open).sorted() {
                if try await client.leases(site: closed).leases.isEmpty { continue }
                Console.report("the closed site \(closed) still has leases; see --site \(closed)")
            }
            return open.sorted()
        }

        private func label(_ lease: LeasesView.Lease) -> String {
            site.isAll ? "\(lease.site)/\(lease.name)" : lease.name
        }

        private func printTable(_ leases: [LeasesView.Lease]) {
            let rows: [[String]] = leases.map { lease -> [String] in
                let backlog: String = lease.backlog.map { String($0) } ?? "-"
                let holder: String = lease.holder ?? "-"
                return [
                    label(lease), lease.state, holder, "\(lease.fence)", backlog,
                    "\(lease.failed.count)",
                ]
            }
            Console.table(
                ["NAME", "STATE", "HOLDER", "FENCE", "BACKLOG", "FAILED"], rows,
                noHeaders: output.noHeaders)
            for lease in leases {
                for event in lease.failed {
                    let key: String = event.key.map { " (\($0))" } ?? ""
                    let error: String = event.error.map { ": \($0)" } ?? ""
                    Console.report("\(label(lease)) fails on the event \(event.id)\(key)\(error)")
                }
            }
        }
    }

    struct Drop: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "drop", abstract: "Make a service give up a failed event.",
            discussion: """
                Example:
                  meshctl lease drop kitchen 3f1c0a9be27d4c55a0e1b6d2c7f48e90 --site shop1
                """)

        @Argument(help: "The lease's name.") var name: String
        @Argument(help: "The event's ID, from 'meshctl lease list'.") var event: String
        @Option(oneSite: "At the centre, the site.") var site: String?
        @OptionGroup var connection: Connection

        func run() async throws {
            try await connection.client().dropEvent(event, of: name, site: site)
            Console.line("asked the holder of \(name) to drop the event; see 'meshctl lease list'")
        }
    }

    struct Retire: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "retire", abstract: "Forget a service that has stopped for good.",
            discussion: """
                This deletes its progress. A consumer that starts under the same name later handles \
                every event again, and is not told that they are repeats. Every server of the \
                site must confirm that no instance runs, unless the site is closed.

                Example:
                  meshctl lease retire kitchen --site shop1 --confirm=kitchen
                """)

        @Argument(help: "The lease's name.") var name: String
        @Option(oneSite: "At the centre, the site.") var site: String?
        @Option(repeating: "the lease's name") var consent: Consent
        @OptionGroup var connection: Connection

        func run() async throws {
            try consent.require(["the progress of \(name) will be deleted"], naming: name)
            try await connection.client().retireService(name, site: site)
            Console.line("retired \(name)")
        }
    }
}
