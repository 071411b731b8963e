// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials

struct ContextCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "context", abstract: "Manage saved connections to servers.",
        discussion: """
            Use --context NAME or $MESH_CONTEXT to select a context for one command.

            Examples, on a laptop with SSH access to hq1:
              meshctl context add hq --ssh root@hq1
              meshctl context use hq
              meshctl context list
            """,
        subcommands: [Add.self, Use.self, ListAll.self, Remove.self])

    struct Add: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Add or replace a context.")

        @Argument(help: "The name of the context.") var name: String
        @Option(help: "The URL of the server: http://HOST:PORT or https://HOST:PORT.")
        var url: String?
        @Option(help: "A file that contains the API token for --url.") var tokenFile: String?
        @Option(
            name: [.customLong("ca-file"), .long],
            help: "The CA certificate (PEM file) to trust for an https:// URL.")
        var authority: String?
        @Option(help: "An SSH destination, [USER@]HOST. The user needs access to the admin socket.")
        var ssh: String?
        @Option(help: "The data directory on the SSH host. Default: /var/lib/mesh.")
        var data: String?
        @Option(help: "The key directory on this host, for commands that sign.") var keys: String?

        func validate() throws {
            guard name != Contexts.local, !name.isEmpty else {
                throw ValidationError(
                    "'\(name)' cannot name a context: the name must not be empty, and 'local' is reserved for this host's server"
                )
            }
            guard (url == nil) != (ssh == nil) else {
                throw ValidationError("give either --url or --ssh")
            }
            guard ssh == nil || (tokenFile == nil && authority == nil) else {
                throw ValidationError("--token-file and --ca-file (--authority) need --url")
            }
            guard url == nil || data == nil else {
                throw ValidationError("--data needs --ssh")
            }
            if let ssh, ssh.isEmpty || ssh.hasPrefix("-") {
                throw ValidationError("invalid SSH destination '\(ssh)'; expected [USER@]HOST")
            }
            if let url { _ = try Connection.http(url, nil, authority: nil, source: "--url") }
        }

        func run() throws {
            var contexts = try Contexts.read()
            contexts.all[name] = Contexts.Context(
                url: url, tokenFile: tokenFile.map(absolute), authority: authority.map(absolute),
                ssh: ssh, data: data, keys: keys.map(absolute))
            try contexts.write()
        }

        private func absolute(_ path: String) -> String {
            URL(fileURLWithPath: path).standardizedFileURL.path
        }
    }

    struct Use: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "use", abstract: "Set the default context ('local' is this host's server)."
        )

        @Argument(help: "The name of the context.") var name: String

        func run() throws {
            var contexts = try Contexts.read()
            guard name == Contexts.local || contexts.all[name] != nil else {
                throw Failure("unknown context '\(name)' (run: meshctl context list)", code: 4)
            }
            contexts.used = name == Contexts.local ? nil : name
            try contexts.write()
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List contexts; * marks the default.")

        private struct Row: Encodable {
            let name: String
            let server: String
            let isDefault: Bool
        }

        @OptionGroup var output: Output

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let contexts = try Contexts.read()
            let servers: [(String, String)] =
                [(Contexts.local, "this host's own server")]
                + contexts.all.map { ($0, $1.url ?? "ssh \($1.ssh ?? "")") }.sorted(by: <)
            let rows: [Row] = servers.map {
                Row(name: $0, server: $1, isDefault: $0 == contexts.used ?? Contexts.local)
            }
            try output.list(rows, json: ["contexts": rows], name: \.name) {
                output.table(
                    ["", "NAME", "SERVER"],
                    rows.map { [$0.isDefault ? "*" : "", $0.name, $0.server] })
            }
        }
    }

    struct Remove: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove a context.")

        @Argument(help: "The name of the context.") var name: String

        func run() throws {
            var contexts = try Contexts.read()
            guard contexts.all.removeValue(forKey: name) != nil else {
                throw Failure("unknown context '\(name)' (run: meshctl context list)", code: 4)
            }
            if contexts.used == name { contexts.used = nil }
            try contexts.write()
        }
    }
}
