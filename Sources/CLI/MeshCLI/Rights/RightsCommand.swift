// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient

/// Manages rights: the amount that each server may subtract from a bounded counter, even offline.
///
/// The messages speak of stock: a "sale" is a decrement, and one "with a floor" must not take the
/// counter below zero. A server that has missed decrements could subtract the same units again.
struct RightsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rights",
        abstract: "Show and hand over the rights to sell from bounded counters.",
        subcommands: [Status.self, Show.self, Release.self, Resume.self])

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "List a site's servers and their stranded rights.",
            discussion: """
                STRANDED is the number of counters to which an unreachable server holds rights. \
                Exits with 2 if there are any.

                Example:
                  meshctl rights status --site shop1
                """)

        @OptionGroup var output: Output
        @Option(oneSite: "At the centre, the site to ask.") var site: String?
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = RightsClient(try connection.client())
            try await output.show {
                let view: SiteRightsView =
                    if let site { try await client.site(named: site) } else {
                        try await client.site()
                    }
                try output.list(view.servers, json: view, name: \.server) {
                    let rows: [[String]] = view.servers.map {
                        [$0.server, yesOrNo($0.reachable), yesOrNo($0.released), "\($0.stranded)"]
                    }
                    Console.table(
                        ["SERVER", "REACHABLE", "RELEASED", "STRANDED"], rows,
                        noHeaders: output.noHeaders)
                }
                if output.isTable { explain(view) }
                if !view.complete { Console.warn("not all counters were examined") }
                return view.servers.contains { $0.stranded > 0 } ? ExitCode(2) : .success
            }
        }

        /// Prints advice. A server's `holder` is the neighbour to which it has lent its rights.
        private func explain(_ view: SiteRightsView) {
            if let server = view.catchingUp {
                Console.report(
                    "\(server) may lack sales, and sells with a floor only once it has caught up with its peers; hand over a dead neighbour's rights (meshctl rights release), or if another peer stays unreachable (see: meshctl peers), run there: meshctl rights resume"
                )
            }
            for server in view.servers {
                if let holder = server.holder {
                    Console.report("\(server.server) has handed its rights to \(holder)")
                    if server.reachable {
                        Console.warn(
                            "\(server.server) sells nothing with a floor until \(holder) returns them. It may lack that server's latest sales, which a handover would let it sell again"
                        )
                    }
                }
                if server.stranded > 0 {
                    Console.report(
                        "start \(server.server), or if it stays switched off, run: meshctl rights release \(server.server)"
                    )
                }
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Show which servers may subtract how much of a counter.",
            discussion: """
                Example:
                  meshctl rights show stock soup
                """)

        @OptionGroup var place: SiteOption
        @OptionGroup var output: Output
        @Argument(help: "The namespace.") var namespace: String
        @Argument(help: "The counter's key.") var key: String
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = RightsClient(try connection.client())
            try await output.repeating {
                let view = try await client.holders(of: key, in: namespace, site: place.site)
                try output.list(view.holders, json: view, name: \.server) {
                    let rows: [[String]] = view.holders.map { holder in
                        let note: String = holder.setAside == true ? " (set aside)" : ""
                        let reachable: String = holder.reachable.map(yesOrNo) ?? "-"
                        return [holder.server, "\(holder.rights)\(note)", reachable]
                    }
                    Console.table(
                        ["SERVER", "RIGHTS", "REACHABLE"], rows, noHeaders: output.noHeaders)
                }
            }
        }
    }

    /// Overrides the wait for missed decrements. A server waits after a restore, and before it
    /// takes over ("succeeds to") the rights of a removed server.
    struct Resume: AsyncParsableCommand {
        private static let risk: String = """
            Whatever was sold after this server's backup or copy was made, or by a server that it \
            succeeds, can be sold again.
            """

        static let configuration = CommandConfiguration(
            commandName: "resume",
            abstract: "Let a restored server sell with a floor while it is offline.",
            discussion: """
                A server whose database is new, restored, rebuilt or copied uses no rights until \
                it has caught up with its peers, and a successor inherits none. \
                Run this against that server to end the wait.

                \(risk)

                Example:
                  meshctl rights resume --confirm=a
                """)

        @Option(repeating: "the server's name") var consent: Consent
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = RightsClient(try connection.client())
            guard let server = try await client.site().catchingUp else {
                return Console.line("this server is not catching up, so nothing was changed")
            }
            let name: String = server.split(separator: "/").last.map(String.init) ?? server
            try consent.require([Self.risk], naming: name)
            _ = try await client.resume()
            Console.line("\(server) no longer waits for its peers")
        }
    }

    /// Passes ("hands over") a dead server's rights to the `heir`: the site's oldest member whose
    /// own rights are not released.
    struct Release: AsyncParsableCommand {
        private static let condition: String = """
            This is safe only if the server is switched off, its sales had reached the other \
            servers, and it next starts on the same network as they. Otherwise stock can be sold \
            twice. A server that is merely disconnected keeps selling, and one that \
            ran alone has sales that the others can get only from the centre.
            """

        static let configuration = CommandConfiguration(
            commandName: "release",
            abstract: "Let a site sell the share of a server that is switched off.",
            discussion: """
                Run this against another server of the same site, or with SITE/NAME at the centre \
                while the site is online. The handover ends by itself when the server returns.

                \(condition)

                Example:
                  meshctl rights release shop1/b --confirm=b
                """)

        @Argument(help: "The server: NAME, SITE/NAME or its ID.") var server: String
        @Option(repeating: "the server's name") var consent: Consent
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = RightsClient(try connection.client())
            let name: String = server.split(separator: "/").last.map(String.init) ?? server
            try consent.require([Self.condition], naming: name)
            let view: SiteRightsView = try await client.release(server)
            Console.line("released the rights of \(server) to \(view.heir ?? "its site")")
            for heir in view.servers where heir.server == view.heir && !heir.reachable {
                Console.warn(
                    "\(heir.server) is unreachable too; if it is switched off, hand over its rights as well"
                )
            }
        }
    }
}

private func yesOrNo(_ value: Bool) -> String { value ? "yes" : "no" }
