// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Sync: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync",
        abstract: "Compare records with all linked peers, and show the repairs.",
        discussion: """
            Shows each peer's result, the scopes whose Merkle roots differed, and the ranges of \
            their logs that were transferred. Servers also do this by themselves, when a link \
            opens and about every 15 s, so the last repair is shown too, with its age.

            A round that has not finished in time is 'unknown', and continues. The exit code is 0 \
            whatever the results are; a script can read them from -o json.

            Examples:
              meshctl sync
              meshctl sync --wait 30s -o json
            """)

    @OptionGroup var output: Output
    @Option(
        duration: .seconds, in: 0...60,
        help: "How long to wait for the results; 0 only starts the rounds.")
    var wait: Int = 5
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        guard wait > 0 else { return try await client.syncNow() }
        do {
            try await output.show {
                // The server is silent while it waits.
                let view = try await client.sync(waitSeconds: min(wait, connection.timeout - 1))
                try output.list(view.peers, json: view, name: \.server) {
                    if view.peers.isEmpty { Console.line("No peer is linked.") }
                    for peer in view.peers { show(peer) }
                }
                return .success
            }
        } catch let problem as Problem where problem.code == ErrorCode.unknownParameter.rawValue {
            try await client.syncNow()
            Console.notice("The rounds have started, but this server is too old to report on them.")
        }
    }

    private func show(_ peer: SyncView.Peer) {
        let result: String =
            switch peer.result {
            case "in_sync": "in sync"
            case "unknown": peer.linked ? "unknown (no round has finished)" : "unknown (no link)"
            default: peer.result
            }
        Console.line("\(peer.server): \(result)")
        if let latest = peer.latest, peer.result == "in_sync" || !latest.differences.isEmpty {
            show(latest, when: "now")
        }
        for repair in peer.repairs {
            show(repair, when: "\(Console.age(max(1, repair.ageSeconds))) ago")
        }
    }

    private func show(_ report: SyncView.Report, when: String) {
        let scopes: String = Console.count(report.scopes, "scope")
        let differing: UInt64 = Console.saturatingSum([
            UInt64(report.differences.count), UInt64(clamping: report.omittedScopes),
        ])
        let finding: String =
            differing == 0 ? "equal in \(scopes)" : "differed in \(differing) of \(scopes)"
        Console.line(
            "  \(when): Merkle roots \(finding) (\(Console.size(report.digestBytes)) of digests)")
        for difference in report.differences {
            Console.line("    \(difference.scope): \(Self.describe(difference.records))")
            for range in difference.ranges {
                let numbers: String =
                    range.first == range.last ? "\(range.first)" : "\(range.first)-\(range.last)"
                Console.line("      \(range.direction) \(numbers) of the log of \(range.author)")
            }
            if difference.moreRanges { Console.line("      and further ranges") }
        }
        if report.omittedScopes > 0 {
            Console.line("    in total, with the unlisted scopes: \(Self.describe(report.records))")
        }
    }

    private static func describe(_ records: SyncView.Records) -> String {
        guard records.bytes > 0 else { return "nothing transferred" }
        let received: String = Console.count(Int(clamping: records.received), "record")
        return "\(received) received, \(records.sent) sent (\(Console.size(records.bytes)))"
    }
}
