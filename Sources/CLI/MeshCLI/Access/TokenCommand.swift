// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshClient

struct TokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Create, list, extend and revoke API tokens.",
        discussion: "A token is valid on every server of its site once it has replicated there.",
        subcommands: [Create.self, ListAll.self, Extend.self, Revoke.self])

    struct Site: ParsableArguments {
        @Option(oneSite: "The token's site. Only a central server can manage other sites' tokens.")
        var site: String?
    }

    struct Sites: ParsableArguments {
        @Option(sitesOr: "the server's own site") var site: SiteSelection

        func tokens(at client: NodeClient) async throws -> [TokenView] {
            try await site.isAll
                ? TokenIssuer(client: client).all() : client.tokens(site: site.name).tokens
        }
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
                and _operator:w also allows rollback, verification, sync and restarts.

                Example:
                  meshctl token create --allow orders:a --allow menu:r --out pos.token
                """)

        @OptionGroup var site: Site
        @Option(help: "A permission, such as orders:a. Repeatable.")
        var allow: [String]
        @Option(
            duration: .days, in: TokenTerms.days,
            help: "Expire the token after this time. Default: never.")
        var days: Int?
        @Option(help: "The name of the token. Default: the name of the output file.")
        var name: String?
        @Option(help: "The file to write the secret to. An existing one is renamed.") var out:
            String
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            try TokenTerms.check(allow)
            let token = TokenView(
                name: name ?? String(out.split(separator: "/").last ?? "token"), allow: allow,
                expiresMs: days.map { TokenTerms.expiry(days: $0, from: SigningClock.now) })
            // This request comes first, so that an unreachable server leaves no file behind.
            let grant = FleetFile.TokenGrant(sites: [], allow: allow)
            try await FleetReview.report(at: client) { try $0.warnings(about: grant) }
            try Consent.require(DraftFile.risks(ofReplacing: out, with: .token))
            let file = SecretFile(out)
            DirectoryLocks.acquire(file.folder)
            if try file.staged() != nil {
                let listed: [TokenView] = try await client.tokens(site: site.site).tokens
                if try TokenIssuer.isStaged(
                    oneOf: listed.filter { $0.name == token.name }, in: file)
                {
                    try TokenIssuer.finish(file)
                    return Console.report("recovered the secret of an interrupted command")
                }
                // The secret may belong to a token of another name or site.
                try SecretFile(file.stagedPath).moveAside()
            }
            try await TokenIssuer(client: client).create(token, site: site.site, to: file)
        }
    }

    struct Extend: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "extend", abstract: "Postpone a token's expiry, and keep its secret.",
            discussion: """
                An expired token works again, but not one that was revoked or has left the fleet \
                file. A token that already lasts longer is left as it is.

                Example:
                  meshctl token extend pos.token --site '*' --days 365
                """)

        @OptionGroup var sites: Sites
        @Argument(help: "The name of the token.") var name: String
        @Option(duration: .days, in: TokenTerms.days, help: "Expire the token this long from now.")
        var days: Int = 365
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            let tokens: [TokenView] = try await sites.tokens(at: client).currentByName.sortedByKey
                .map(\.value).filter { $0.name == name && !$0.isSuspended }
            guard !tokens.isEmpty else {
                throw Failure(
                    "no token is named '\(name)' (run: meshctl token list --site '*')", code: 4)
            }
            let expiry: UInt64 = TokenTerms.expiry(days: days, from: SigningClock.now)
            for token in tokens {
                // The margin lets a repeated command skip the tokens that it has extended.
                guard token.end < expiry - TokenTerms.day / 24 else {
                    Console.line("\(token.fullName) already lasts that long")
                    continue
                }
                try await client.amendToken(
                    name, TokenChange(expiresMs: expiry), site: token.site)
                Console.line("\(token.fullName) now expires \(Console.date(expiry))")
            }
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List tokens, without their secrets.")

        @OptionGroup var sites: Sites
        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            try await output.repeating { try show(try await sites.tokens(at: client)) }
        }

        private func show(_ tokens: [TokenView]) throws {
            let name: (TokenView) -> String = { sites.site.isAll ? $0.fullName : $0.name }
            try output.list(tokens, json: TokensView(tokens: tokens), name: name) {
                let rows = tokens.map { token in
                    [
                        name(token),
                        token.isSuspended
                            ? "suspended" : token.expiresMs.map(Console.date) ?? "never",
                        token.madeAt ?? "-", token.allow.joined(separator: " "),
                    ]
                }
                output.table(["TOKEN", "EXPIRES", "ISSUER", "ALLOWS"], rows)
            }
        }
    }

    struct Revoke: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke", abstract: "Revoke a token on all servers of its site.",
            discussion: """
                The command returns once one server has stored the revocation. The others accept \
                the token until the revocation reaches them, which for an offline server is when \
                it reconnects.

                Example:
                  meshctl token revoke pos.token
                """)

        @OptionGroup var site: Site
        @Argument(help: "The name of the token.") var name: String
        @OptionGroup var connection: Connection

        func run() async throws {
            try await connection.client().revokeToken(name, site: site.site)
        }
    }
}
