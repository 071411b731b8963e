// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

struct TokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Create, list and revoke API tokens.",
        discussion: "A token is valid on every server of its site once it has replicated there.",
        subcommands: [Create.self, ListAll.self, Revoke.self])

    struct Site: ParsableArguments {
        @Option(
            help:
                "The token's site. Default: the server's own site. Only a central server can manage other sites' tokens."
        )
        var site: String?
    }

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create an API token and write its secret to a file.",
            discussion: """
                A permission has the form NAMESPACE[:RIGHT[:PREFIX]]. RIGHT is r (read), a (read, \
                and write keys that have no value) or w (read, write and delete). PREFIX restricts \
                it to keys with that prefix. The namespace * matches every application namespace. \
                _mesh:r allows reading peers, status and metrics, and _mesh:w allows submitting \
                signed policies. _operator:r allows viewing health and diagnostics in the console, \
                and _operator:w also allows rollback, verification and sync.

                Example:
                  meshctl token create --allow orders:a --allow menu:r --out pos.token
                """)

        @OptionGroup var connection: Connection
        @OptionGroup var site: Site
        @Option(help: "A permission, such as orders:a. Repeatable.")
        var allow: [String]
        @Option(help: "Expire the token after this many days. Default: never.") var days: Int?
        @Option(help: "The name of the token. Default: the name of the output file.")
        var name: String?
        @Option(help: "The file to write the secret to.") var out: String

        func validate() throws {
            if let days, !(1...36_500).contains(days) {
                throw ValidationError("--days must be 1 to 36500")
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
            guard let secret = token.secret else {
                throw Failure("the server's response contains no token secret")
            }
            do { try SecretFile.write(secret, to: out) } catch {
                // The secret is lost, so revoke the token to free its name.
                do { try await client.revokeToken(name ?? file, site: site.site) } catch {
                    Console.report(
                        "cannot revoke the unused token '\(name ?? file)'; revoke it yourself")
                }
                throw error
            }
            // Only warn: the namespace may be created later, or be known only at the token's site.
            guard let known = try? await client.namespaces().namespaces.map(\.name) else { return }
            for namespace in Set(allow.map { String($0.prefix { $0 != ":" }) }).sorted()
            where namespace != "*" && !namespace.hasPrefix("_") && !known.contains(namespace) {
                Console.report("! namespace '\(namespace)' does not exist on this server yet")
            }
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List tokens, without their secrets.")

        @OptionGroup var connection: Connection
        @OptionGroup var site: Site
        @OptionGroup var output: Output

        func run() async throws {
            let view = try await connection.client().tokens(site: site.site)
            try output.list(view.tokens, json: view, name: \.name) {
                let rows = view.tokens.map { token in
                    [
                        token.name, token.expiresMs.map { Console.date($0) } ?? "never",
                        token.madeAt ?? "-", token.allow.joined(separator: " "),
                    ]
                }
                output.table(
                    ["TOKEN", "EXPIRES", Console.isTerminal ? "ISSUER" : "MADE-AT", "ALLOWS"], rows)
            }
        }
    }

    struct Revoke: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke", abstract: "Revoke a token on all servers of its site.",
            discussion: """
                Example:
                  meshctl token revoke pos.token
                """)

        @OptionGroup var connection: Connection
        @OptionGroup var site: Site
        @Argument(help: "The name of the token.") var name: String

        func run() async throws {
            try await connection.client().revokeToken(name, site: site.site)
        }
    }
}
