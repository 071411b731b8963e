// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Leave: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave", abstract: "Remove this server from the mesh permanently.",
        discussion: """
            Refuses writes, waits up to 15 s until a linked server holds all of this server's \
            records, and then stops meshd. The data stays on disk, but meshd will not start on it \
            again. Content that was published here is not handed over: check 'meshctl content \
            status' first.

            A central server of a sharded mesh first waits until the other shards have \
            filled. It then sends its sites to them, and waits for its last records to arrive \
            there. Each wait lasts up to 20 s.

            Example:
              meshctl leave
            """)

    @Flag(
        help:
            "Leave even if no peer holds all records. Those that exist only here are never replicated."
    )
    var force = false
    @OptionGroup var connection: Connection

    func run() async throws {
        let client: NodeClient = try connection.client()
        if !force { try await confirmLossOfDiscards(client) }
        let view = try await client.leave(force: force)
        Console.report(
            view.heir.map { heir in
                let verb = heir.contains(",") ? "hold" : "holds"
                return "left the mesh; \(heir) \(verb) all records of this server"
            }
                ?? "left the mesh without handing over its records")
    }

    /// Asks if this server keeps records discarded by a revocation or fork, as no peer takes them.
    private func confirmLossOfDiscards(_ client: NodeClient) async throws {
        let open: [IncidentView]
        do {
            open = try await client.incidents(site: nil).incidents
                .filter { $0.kind == "discarded" && $0.acknowledged == nil }
        } catch let problem as Problem {
            return Console.warn("cannot check for discarded records: \(problem.detail)")
        }
        if open.isEmpty { return }
        let own: StatusView = try await client.status()
        let kept: [String] = open.filter { $0.reporters.contains("\(own.site)/\(own.node)") }.map(
            \.id)
        if kept.isEmpty { return }
        try Consent.require([
            "this server keeps the records of \(kept.joined(separator: ", ")), which 'meshctl incidents export' cannot fetch once it has left; export them first, then run 'meshctl incidents ack'"
        ])
    }
}
