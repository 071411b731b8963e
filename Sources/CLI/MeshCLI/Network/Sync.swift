// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Sync: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync",
        abstract: "Wait until this server and its peers have each other's records.",
        discussion: """
            Exits with 0 once each peer has proven that it has all that this server had when the \
            command began, and this server all that the peer had, in the scopes that they share. \
            Otherwise it exits with 2, and names each peer and the cause. Transfers continue.

            It asks every linked peer. It fails without a link, or if a server of this site or the \
            centre is unreachable. At the centre, an offline site fails it only if it is named.

            The proof covers only the servers that it lists as in sync. One server responds for a \
            named site, and only a site's gateway has a link to the centre.

            It also shows the scopes whose Merkle roots differed, and what was transferred. Servers \
            repair those by themselves, so the last repair is shown too, with its age.

            Examples:
              meshctl sync
              meshctl sync shop1 shop2/a --wait 60s -o json
            """)

    @OptionGroup var output: Output
    @Argument(help: "Ask only these sites or servers (NAME or SITE/NAME).")
    var peers: [String] = []
    @Option(
        duration: .seconds, in: 0...60,
        help: "How long to wait for the proof; 0 only starts anti-entropy, and proves nothing.")
    var wait: Int = 15
    @OptionGroup var connection: Connection

    func validate() throws {
        if wait == 0, !peers.isEmpty { throw ValidationError("--wait 0 takes no peers") }
        if peers.contains("") { throw ValidationError("the name of a peer is empty") }
    }

    func run() async throws {
        let client = try connection.client()
        guard wait > 0 else { return try await client.syncNow() }
        try await output.show {
            let view: SyncView = try await client.sync(with: peers, waitSeconds: wait)
            try output.list(view.peers, json: view, name: \.server) {
                if view.peers.isEmpty, view.failures.isEmpty {
                    Console.line("The mesh has no other server.")
                }
                for peer in view.peers { show(peer) }
            }
            for failure in view.failures {
                Console.report("not in sync after \(wait) s: \(failure)")
            }
            return view.failures.isEmpty ? .success : ExitCode(2)
        }
    }

    private func show(_ peer: SyncView.Peer) {
        let result: String =
            switch peer.result {
            case "in_sync": "in sync"
            case "unknown": peer.linked ? "unknown (no proof yet)" : "unknown (no link)"
            default: peer.result
            }
        Console.line("\(peer.server): \(result)")
        if let latest = peer.latest {
            let wasEqual: Bool = peer.result == "in_sync" && latest.scopes > 0
            if wasEqual || !latest.differences.isEmpty { show(latest, when: "now") }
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
