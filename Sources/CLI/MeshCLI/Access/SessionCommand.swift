// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient

struct SessionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "session", abstract: "Pair phones with the console, and list and revoke them.",
        subcommands: [Pair.self, ListAll.self, Revoke.self])

    struct Pair: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "pair",
            abstract: "Show a QR code that signs a phone in to the console, read-only.",
            discussion: """
                The code works once, for five minutes (15 for another site), at the server in the \
                link. If standard output is not a terminal, only the link is printed.

                Example:
                  meshctl session pair --site shop1 --name manager --days 90
                """)

        @Option(help: "The start of the session's name. Default: phone.") var name: String?
        @Option(help: "A read grant, such as orders:r. Repeatable. Default: all that you may read.")
        var allow: [String] = []
        @Option(duration: .days, help: "End the session after this many days. Default: 30.")
        var days: Int?
        @Option(help: "Where the phone reaches the server, as https://HOST:PORT.")
        var address: String?
        @Option(oneSite: "The site at which the phone is; another needs the centre's admin socket.")
        var site: String?
        @OptionGroup var connection: Connection

        func run() async throws {
            var request = PairingRequest()
            (request.name, request.days, request.url) = (name, days, address)
            request.allow = allow.isEmpty ? nil : allow
            let client: NodeClient = try connection.client()
            let pairing: PairingView = try await client.pair(request, site: site)
            guard let link = pairing.links.first else {
                throw Failure("the server's response contains no link")
            }
            if Console.isTerminal { Console.bitmap(link.qr.map { row in row.map { $0 == "1" } }) }
            Console.line(link.url)
            let session: SessionView = pairing.session
            Console.report(
                """
                the link works once, within \(Console.age(Double(pairing.linkSeconds)))
                session \(session.name) allows \(session.allow.joined(separator: " ")) \
                until \(Console.date(session.expiresMs))
                """)
            for other in pairing.links.dropFirst() {
                let origin: Substring = other.url.prefix { $0 != "#" }.dropLast("/ui/".count)
                let remedy: String = site == nil ? "--address \(origin)" : other.url
                Console.report("if the phone cannot open it, try \(remedy)")
            }
            if !session.persistent {
                Console.warn(
                    "a reload will sign the phone out, because published pages share the console's address; set content.listen to auto to keep it signed in"
                )
            }
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the sessions of paired phones.")

        @Option(sitesOr: "the server's own site") var site: SiteSelection
        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            try await output.repeating { try show(try await sessions(at: client)) }
        }

        private func sessions(at client: NodeClient) async throws -> SessionsView {
            guard site.isAll, try await client.status().role == "central" else {
                return try await client.sessions(site: site.name)
            }
            var all: [SessionView] = []
            for name in try await client.sites().sites.map(\.site).sorted() {
                for var session in try await client.sessions(site: name).sessions {
                    session.name = "\(name)/\(session.name)"
                    all.append(session)
                }
            }
            return SessionsView(sessions: all)
        }

        private func show(_ view: SessionsView) throws {
            try output.list(view.sessions, json: view, name: \.name) {
                let rows: [[String]] = view.sessions.map { session in
                    [
                        session.name, Console.date(session.expiresMs), session.pairedBy ?? "-",
                        session.allow.joined(separator: " "),
                    ]
                }
                output.table(["SESSION", "EXPIRES", "PAIRED-BY", "ALLOWS"], rows)
            }
        }
    }

    struct Revoke: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke",
            abstract: "Sign a phone out on all servers of its site, or cancel its unused link.",
            discussion: """
                Example:
                  meshctl session revoke manager-3fa2c1
                """)

        @OptionGroup var site: TokenCommand.Site
        @Argument(help: "The name of the session.") var name: String
        @OptionGroup var connection: Connection

        func run() async throws {
            try await connection.client().revokeSession(name, site: site.site)
        }
    }
}
