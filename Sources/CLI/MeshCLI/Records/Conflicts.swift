// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Conflicts: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "conflicts", abstract: "List keys with conflicting concurrent writes.",
        discussion: """
            The first value listed for a key is the one that reads return. To resolve a conflict, \
            write the correct value with 'meshctl put', which replaces all the versions listed. \
            Exits with 2 if there are any conflicts to resolve.

            A log key under which several servers accepted different entries is listed too. All of \
            its entries stay valid and cannot be replaced, so it does not affect the exit code.

            Example:
              meshctl conflicts menu
            """)

    @Option(sitesOr: "all") var site: SiteSelection
    @OptionGroup var part: PartitionOption
    @OptionGroup var output: Output
    @Argument(help: "Show only this namespace.") var namespace: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try part.client(connection)
        try await output.show {
            var all: [ConflictView] = []
            var after: String?
            var missing: [MissingRange]?
            repeat {
                let page = try await client.conflicts(namespace, site: site.name, after: after)
                all += page.conflicts
                (after, missing) = (page.next, page.missing)
            } while after != nil
            try await show(all, missing: missing, client)
            // `twin` marks a log entry that shares its key with other entries.
            let logKeys = all.count { $0.versions.first?.twin == true }
            if logKeys > 0 {
                Console.report("log keys with several entries, which all stay valid: \(logKeys)")
            }
            return all.count == logKeys ? .success : ExitCode(2)
        }
    }

    private func show(_ all: [ConflictView], missing: [MissingRange]?, _ client: NodeClient)
        async throws
    {
        var view = ConflictsView(conflicts: all)
        view.missing = missing
        // If the token may not list peers, authors are shown by ID instead of by name.
        let peers: [PeerView]? = output.isTable ? try? await client.quiet.peers().peers : nil
        try output.list(all, json: view, name: { "\($0.scope) \($0.key)" }) {
            var names: [String: String] = [:]
            for peer in peers ?? [] { names[peer.id] = "\(peer.site)/\(peer.node)" }
            let width = output.output == .wide ? 1000 : 60
            let rows = all.flatMap { conflict in
                conflict.versions.enumerated().map { index, version in
                    let value = version.text ?? "(\(version.body.count) bytes)"
                    return [
                        index == 0 ? conflict.scope : "", index == 0 ? conflict.key : "",
                        version.field ?? "", Console.date(version.writtenMs),
                        names[version.author] ?? String(version.author.prefix(16)),
                        version.deleted
                            ? "(deleted)" : String(value.replacing("\n", with: " ").prefix(width)),
                    ]
                }
            }
            output.table(
                ["SCOPE", "KEY", "FIELD", "WRITTEN", "BY", "VALUE"], rows,
                writers: all.flatMap(\.versions).map(\.writer), at: 5, optional: ["WRITTEN"])
        }
    }
}
