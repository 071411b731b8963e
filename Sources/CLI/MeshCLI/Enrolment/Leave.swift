// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Leave: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave", abstract: "Remove this server from the mesh permanently.",
        discussion: """
            Refuses writes, waits up to 15 s until a linked server holds all of this server's \
            records, and then stops meshd. The data stays on disk, but meshd will not start on it \
            again. It asks first if this is a shop's only running server, or if it keeps \
            discarded records, or content that no other server is known to have.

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
        if !force {
            let discards: [String] = try await risks(to: "discarded records") {
                try await keptDiscards(client)
            }
            let content: [String] = try await risks(to: "content") { try await soleContent(client) }
            let site: [String] = try await risks(to: "a site") { try await soleSite(client) }
            try Consent.require(discards + content + site)
        }
        let view = try await client.leave(force: force)
        Console.report(
            view.heir.map { heir in
                let verb = heir.contains(",") ? "hold" : "holds"
                return "left the mesh; \(heir) \(verb) all records of this server"
            }
                ?? "left the mesh without handing over its records")
    }

    /// A check that the server refuses is a risk too.
    private func risks(to subject: String, check: () async throws -> [String]) async throws
        -> [String]
    {
        do { return try await check() } catch let problem as Problem {
            return ["cannot check for \(subject) that only this server has: \(problem.detail)"]
        }
    }

    /// A central server is exempt, because the last one of a retired shard is meant to leave.
    private func soleSite(_ client: NodeClient) async throws -> [String] {
        let own: StatusView = try await client.status()
        if own.role == "central" { return [] }
        let peers: [PeerView] = try await client.peers().peers
        if peers.contains(where: { $0.site == own.site && $0.state == .alive }) { return [] }
        return ["this is the only running server of \(own.site), whose clients will have none"]
    }

    /// No peer takes the records that a revocation or fork has discarded.
    private func keptDiscards(_ client: NodeClient) async throws -> [String] {
        let open: [IncidentView] = try await client.incidents(site: nil).incidents
            .filter { $0.kind == "discarded" && $0.acknowledged == nil }
        if open.isEmpty { return [] }
        let own: StatusView = try await client.status()
        let kept: [String] = open.filter { $0.reporters.contains("\(own.site)/\(own.node)") }.map(
            \.id)
        if kept.isEmpty { return [] }
        return [
            "this server keeps the records of \(kept.joined(separator: ", ")), which 'meshctl incidents export' cannot fetch once it has left; export them first, then run 'meshctl incidents ack'"
        ]
    }

    private func soleContent(_ client: NodeClient) async throws -> [String] {
        let channels: [ChannelView] = try await client.content().channels
        if channels.allSatisfy(\.soleReleases.isEmpty) { return [] }
        let published: Set<String>? = try await publishedReleases(client)
        return channels.flatMap { channel in
            channel.soleReleases.compactMap { release -> String? in
                // A rollback has the files of an earlier release.
                let first: ReleaseView? = channel.releases.first { $0.manifest == release.manifest }
                let number = String((first ?? release).release.map { $0 == "." ? "/" : $0 })
                if published?.contains("\(channel.channel)/\(number)") == false { return nil }
                return
                    "no other server is known to have the files of \(channel.channel) \(release.release); check 'meshctl content status' at the centre, or publish them again afterwards"
            }
        }
    }

    /// The keys of the releases that a shop's server published. Nil for the centre, which answers
    /// for all.
    private func publishedReleases(_ client: NodeClient) async throws -> Set<String>? {
        let own: StatusView = try await client.status()
        if own.role == "central" { return nil }
        var keys: Set<String> = []
        let feed: FeedLines = try await client.changes(namespace: "_content", follow: false)
        for try await case .change(let record) in feed where record.author == own.id {
            keys.insert(record.key)
        }
        return keys
    }
}
