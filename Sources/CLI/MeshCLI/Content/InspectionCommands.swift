// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshContent

/// The arguments that `content list` and `content status` share.
struct ChannelOptions: ParsableArguments {
    @OptionGroup var output: Output
    @Argument(help: "Show only this channel.") var channel: String?
    @OptionGroup var connection: Connection

    /// Fetches and prints the channels. Exits with 4 if the selected channel is unknown.
    func show(table: (ContentView) -> Void, exitCode: (ContentView) -> ExitCode) async throws {
        let client = try connection.client()
        try await output.show {
            var view = try await client.content()
            if let channel { view.channels.removeAll { $0.channel != channel } }
            try output.document(view, names: view.channels.map(\.channel)) {
                table(view)
            }
            return channel != nil && view.channels.isEmpty ? ExitCode(4) : exitCode(view)
        }
    }
}

struct Verify: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Check every file of a channel's active release against its hash.",
        discussion: """
            The server downloads corrupt files again. Exits with 2 if it found any.

            Example:
              meshctl content verify signage
            """)

    @Argument(help: "The channel.") var channel: String
    @OptionGroup var connection: Connection

    func run() async throws {
        let view = try await connection.client().verifyContent(channel)
        Console.line("\(view.chunks) chunks read, \(view.damaged) damaged")
        if view.damaged > 0 {
            Console.report(
                "the server is downloading the corrupt chunks again, and answers 503 for their files until then"
            )
            throw ExitCode(2)
        }
    }
}

struct Diff: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show which files differ between two releases of a channel.",
        discussion: """
            Marks added files with +, removed files with - and changed files with ~.

            Example:
              meshctl content diff signage 1.2 1.4
            """)

    @Argument(help: "The channel.") var channel: String
    @Argument(help: "The older release. Default: the one before the newer.") var from: String?
    @Argument(help: "The newer release. Default: the newest.") var to: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        guard
            let view = try await client.acceptingPartial.content().channels.first(where: {
                $0.channel == channel
            })
        else { throw Failure.unknownChannel(channel) }
        let newer = to ?? view.releases.last?.release
        let index = view.releases.firstIndex { $0.release == newer } ?? 0
        let older = from ?? (index > 0 ? view.releases[index - 1].release : nil)
        func files(of name: String?) async throws -> [Manifest.File] {
            guard let name else { return [] }
            guard let release = view.releases.first(where: { $0.release == name }),
                let bytes = try await client.manifest(release.manifest)
            else { throw Failure.filesGone(name) }
            return try Manifest(decoding: bytes).files
        }
        let (before, after) = (try await files(of: older), try await files(of: newer))
        for difference in FileDifference.all(from: before, to: after) {
            let path: String = difference.path
            switch difference {
            case .added(let new): Console.line("+ \(path)  \(Console.size(new.byteCount))")
            case .removed: Console.line("- \(path)")
            case .changed(let old, let new):
                let known = Set(old.chunks.map(\.id))
                let fresh = new.chunks.filter { !known.contains($0.id) }
                    .reduce(0) { $0 + UInt64($1.byteCount) }
                Console.line(
                    "~ \(path)  \(Console.size(fresh)) of \(Console.size(new.byteCount)) in new chunks"
                )
            }
        }
    }
}
