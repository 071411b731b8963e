// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Prune: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "prune", abstract: "Remove old releases from one server's disk.",
        discussion: """
            Keeps the active release, its rollback, and releases that are scheduled, staged or still \
            to be downloaded by other sites. A server also does this by itself when a new release \
            needs the space.

            A channel that only another shard of the centre holds is pruned there.

            Examples:
              meshctl content prune --dry-run
              meshctl content prune signage
            """)

    @Argument(help: "The channel. Default: all.") var channel: String?
    @Flag(help: "Show what would be removed without removing it.") var dryRun = false
    @Flag(help: "The same as -o json.") var json = false
    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    func run() async throws {
        if output.watch { throw ValidationError("prune runs once, so it takes no --watch") }
        let client = try connection.client()
        let content: ContentView = try await client.acceptingPartial.content()
        let chosen: [ChannelView] = content.channels.filter { $0.channel == channel ?? $0.channel }
        if let missing = content.missing, channel == nil || chosen.isEmpty {
            PartialResponses.note(missing: missing.map(\.range).joined(separator: ", "))
        }
        if let channel, chosen.isEmpty { throw Failure.unknownChannel(channel) }
        var views: [PruneView] = []
        var failures: [String] = []
        for view in chosen {
            do {
                views.append(try await client.pruneContent(view.channel, dryRun: dryRun))
            } catch let problem as Problem where problem.code == ErrorCode.unknownContent.rawValue {
                let holder: NodeClient = client.selecting(shard: view.own.site)
                Console.report("'\(view.channel)' is stored at shard \(view.own.site)")
                do {
                    views.append(try await holder.pruneContent(view.channel, dryRun: dryRun))
                } catch {
                    failures.append(FleetDelegations.reason(error, at: view.own.site))
                }
            }
        }
        try show(views)
        if let failure = failures.first { throw Failure(failure, code: 2) }
    }

    private func show(_ views: [PruneView]) throws {
        if json { return try Console.json(["channels": views]) }
        try output.list(views, json: ["channels": views], name: \.channel) { describe(views) }
    }

    private func describe(_ views: [PruneView]) {
        for view in views {
            for removal in view.removed {
                Console.line(
                    "\(dryRun ? "would remove" : "removed") \(view.channel) \(removal.release), freeing \(Console.size(removal.freedBytes))"
                )
            }
        }
        if views.allSatisfy(\.removed.isEmpty) { Console.line("nothing to remove") }
    }
}
