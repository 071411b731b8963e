// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshClient

/// Tokens of a site's apps.
struct TokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Makes and takes back the tokens of a site's apps.",
        discussion: "A token counts at all servers of its site, as soon as they hear of it.",
        subcommands: [Create.self, ListAll.self, Revoke.self])

    /// Of which site.
    struct Site: ParsableArguments {
        @Option(help: "The site, where it is not the node's own; a central server's may be any.")
        var site: String?
    }

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Makes a token.",
            discussion: """
                --allow NAMESPACE:RIGHT:PREFIX, of which the last two can be left out. RIGHT is r (read), a (read, and write keys that \
                hold nothing: an app that can only add) or w (read, write and delete). PREFIX is what the keys begin with. * stands for every \
                namespace of apps; _mesh:r is for peers, status and metrics, _mesh:w for policies that an operator has signed.
                """)

        @OptionGroup var connection: Connection
        @OptionGroup var site: Site
        @Option(help: "What it allows; may be given again: --allow orders:a --allow menu:r")
        var allow: [String]
        @Option(help: "Days after which it counts no more.") var days: Int?
        @Option(help: "A name to know it by; the file's name where none is given.") var name:
            String?
        @Option(help: "The file to write the secret to.") var out: String

        func validate() throws {
            if let days, !(1...36_500).contains(days) {
                throw ValidationError("--days is 1 to 36500")
            }
        }

        func run() async throws {
            try SecretFile.check(out)
            let file = String(out.split(separator: "/").last ?? "token")
            let expires = days.map {
                UInt64(Date().addingTimeInterval(Double($0) * 86_400).timeIntervalSince1970 * 1000)
            }
            let client = try connection.client()
            let token = try await client.makeToken(
                TokenView(name: name ?? file, allow: allow, expiresMs: expires), site: site.site)
            guard let secret = token.secret else { throw Failure("the node gave no secret") }
            do { try SecretFile.write(secret, to: out) } catch {
                // Nobody has it, and its name is to be free.
                try? await client.revokeToken(name ?? file, site: site.site)
                throw error
            }
            // It may be made later, or be known at the token's site alone.
            guard let known = try? await client.namespaces().namespaces.map(\.name) else { return }
            for namespace in Set(allow.map { String($0.prefix { $0 != ":" }) }).sorted()
            where namespace != "*" && !namespace.hasPrefix("_") && !known.contains(namespace) {
                Console.complain("! no namespace '\(namespace)' is known here yet")
            }
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Shows all tokens, without their secrets.")

        @OptionGroup var connection: Connection
        @OptionGroup var site: Site
        @OptionGroup var output: Output

        func run() async throws {
            let view = try await connection.client().tokens(site: site.site)
            switch output.output {
            case .json: try Console.json(view)
            case .ndjson: for token in view.tokens { try Console.json(token) }
            case .name: for token in view.tokens { Console.line(token.name) }
            case .table, .wide:
                let rows = view.tokens.map { token in
                    [
                        token.name, token.expiresMs.map { Console.date($0) } ?? "never",
                        token.madeAt ?? "-", token.allow.joined(separator: " "),
                    ]
                }
                Console.table(
                    ["TOKEN", "EXPIRES", "MADE-AT", "ALLOWS"], rows, noHeaders: output.noHeaders)
            }
        }
    }

    struct Revoke: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Takes a token back, at all servers of its site.")

        @OptionGroup var connection: Connection
        @OptionGroup var site: Site
        @Argument(help: "Its name.") var name: String

        func run() async throws {
            try await connection.client().revokeToken(name, site: site.site)
        }
    }
}
