// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto

struct ContentCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "content",
        abstract: "Publish directories and follow their rollout.",
        discussion: """
            A channel is a named directory, and a release is one signed version of it. Every \
            server serves the active release at /content/CHANNEL/.

            Example:
              meshctl content publish signage ./signage
              meshctl content status
            """,
        subcommands: [
            Publish.self, ContentList.self, ContentStatus.self, Rollback.self, Verify.self,
            Diff.self, Prune.self, Rotate.self, ContentExport.self, ContentImport.self,
        ])
}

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

struct ContentList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List channels and their releases.",
        discussion: """
            STATE is active (served here), scheduled, replaced (cancelled before its time), held \
            (this site's stage has not opened) or halted (a probe failed in an earlier stage). \
            STORED tells whether the files are on this server. STAGE counts the opened stages.

            Example:
              meshctl content list signage
            """)

    private static let header = [
        "CHANNEL", "RELEASE", "STATE", "STORED", "FILES", "SIZE", "AUDIENCE", "CREATED",
        "ACTIVATES", "STAGE", "MESSAGE",
    ]

    @OptionGroup var options: ChannelOptions

    func run() async throws {
        try await options.show { view in
            var rows: [[String]] = []
            for channel in view.channels {
                let schedule = ChannelSchedule(channel.channel, in: view)
                rows += channel.releases.reversed().map { Self.row($0, of: channel, schedule) }
            }
            options.output.table(
                Self.header, rows, optional: ["FILES", "AUDIENCE", "STORED", "SIZE", "CREATED"])
        } exitCode: { _ in
            .success
        }
    }

    private static func row(
        _ release: ReleaseView, of channel: ChannelView, _ schedule: ChannelSchedule
    ) -> [String] {
        let stage: String? = release.stages.map { "\($0.count(where: \.isOpened))/\($0.count)" }
        let stored: String = release.isHere ? "yes" : "no"
        let activates: String = release.activateAt ?? "-"
        return [
            channel.channel, release.release, state(release, of: channel, schedule), stored,
            "\(release.files)", Console.size(release.bytes), release.audience,
            Console.date(release.createdMs), activates, stage ?? "-", release.message,
        ]
    }

    private static func state(
        _ release: ReleaseView, of channel: ChannelView, _ schedule: ChannelSchedule
    ) -> String {
        if release.release == channel.own.active { return "active" }
        if release.isHalted { return "halted" }
        if schedule.isFuture(release) {
            return schedule.replacement(of: release) == nil ? "scheduled" : "replaced"
        }
        return !release.isOpen && schedule.replacement(of: release) == nil ? "held" : "-"
    }
}

struct Rollback: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "rollback",
        abstract: "Publish the files of an earlier release again, under a new number.",
        discussion: """
            Without a release number or --keys, this undoes the newest release with the rollback \
            that was signed together with it. That needs no keys and works at an offline site. If \
            the newest release is still scheduled, undoing it cancels it.

            With the publish keys, you can return to any release whose files are still on the server.

            Examples:
              meshctl content rollback signage
              meshctl content rollback signage 1.2 --keys keys
            """)

    @Argument(help: "The channel.") var channel: String
    @Argument(help: "The release to return to, such as 1.2. Default: the previous one.")
    var release: String?
    @OptionGroup var keys: KeysOption
    @OptionGroup var scheduled: ScheduleOptions
    @Option(repeating: "the release that --keys alone selects") var consent: Consent
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { needsKeys ? .verification : nil }
    var needsKeys: Bool { keys.keys != nil || release != nil || scheduled.keepScheduled }

    func run() async throws {
        guard channel != UpgradeGate.channel else {
            throw Failure(
                "an upgrade has no pre-signed rollback; to go back, run 'meshctl upgrade publish' with the earlier package"
            )
        }
        let client = try connection.client()
        let schedule = ChannelSchedule(channel, in: try await client.acceptingPartial.content())
        if needsKeys { return try await signRollback(client, schedule) }
        let newest: String? = schedule.releases.last?.release
        let plan = scheduled.plan(for: schedule.pending.filter { $0.release == newest })
        try Consent.require(plan.risks)
        Console.line("\(channel) \(try await client.rollBack(channel).release)")
        for note in plan.notes { Console.report(note) }
    }

    private func signRollback(_ client: NodeClient, _ schedule: ChannelSchedule) async throws {
        let folder = try keys.folder(for: connection)
        let root = try folder.root()
        guard let latest = try await Publication.latest(client, channel, root: root) else {
            throw Failure.unknownChannel(channel)
        }
        let audience = latest.release.audience
        let old = try await Publication.release(
            try targetRelease(schedule), of: channel, client, root: root)
        let plan = scheduled.plan(for: schedule.displaced(byTime: "", for: audience))
        var risks: [String] = plan.risks
        if release == nil {
            // The server chose this release, so the operator confirms it before it is signed.
            Console.line(
                "\(channel) \(old.number) of \(Console.date(old.created)): \(old.files) files, \(Console.size(old.totalBytes)) \(old.message)"
            )
            risks.append("release \(old.number) will replace what '\(channel)' serves now")
        }
        try consent.require(risks, naming: "\(old.number)")
        let delegation = try folder.delegation(channel) ?? latest.delegation
        let number = try folder.nextRelease(of: channel, delegation, after: latest.release.number)
        let rollback = Release(
            channel: channel, number: number, audience: audience,
            manifest: old.manifest, manifestBytes: old.manifestBytes, totalBytes: old.totalBytes,
            files: old.files, created: SigningClock.now, message: "back to \(old.number)",
            rollbackOf: old.number.version)
        let signer = ReleaseSigner(
            client: client, keys: folder, root: root, delegation: delegation, schedule: schedule)
        let signed = try signer.sign(rollback, after: nil)
        let reissues = try await signer.reissue(plan.kept, after: rollback)
        Console.line("\(channel) \(try await client.commitPublication(signed.encoded).release)")
        for note in plan.notes { Console.report(note) }
        try await signer.publish(reissues)
    }

    /// The number of the release to return to. By default that is never one that is not yet due.
    private func targetRelease(_ schedule: ChannelSchedule) throws -> String {
        let undone =
            scheduled.keepScheduled
            ? schedule.releases.filter { !schedule.isFuture($0) } : schedule.releases
        let previous = undone.dropLast().last { !schedule.isFuture($0) }
        guard let number = release ?? previous?.release else {
            throw Failure("channel '\(channel)' has no earlier release to return to", code: 4)
        }
        guard schedule[number]?.isHere == true else { throw Failure.filesGone(number) }
        return number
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

struct Rotate: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate", abstract: "Create new publish keys for a channel.",
        discussion: """
            Needs the mesh's root keys and a central server. A new version of the root document \
            retires the old keys at once, and each server restarts briefly to apply it. Existing \
            releases and their rollouts are not affected. It needs consent.

            Example:
              meshctl content rotate signage --keys keys
            """)

    @Argument(help: "The channel.") var channel: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The number of publish keys.") var publishers = 1
    @Option(help: "How many of them must sign a release. Default: all.") var threshold: Int?
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { .signature(by: .root) }

    func validate() throws {
        try Publication.check(publishers: publishers, threshold: threshold ?? publishers)
    }

    func run() async throws {
        let folder = try keys.folder(for: connection)
        let rotation = try await PublishKeyRotation(
            of: channel, in: folder, at: connection.client())
        let known: UInt32 = rotation.epochs[channel] ?? 0
        if known > 0, rotation.gaps.isEmpty {
            _ = try folder.rootKeys(of: folder.root(), for: "creating publish keys")
            try Consent.require([
                "the old publish keys stop working, and retiring them restarts every server briefly"
            ])
        }
        let delegation = try folder.makeDelegation(
            channel, epoch: known + 1, publishers: publishers, threshold: threshold ?? publishers)
        // A shard that is down or stolen must not be able to prevent the rotation.
        let warning: String = "the old keys stay valid until the next release or rotation"
        if known > 0, rotation.gaps.isEmpty {
            do {
                if let obstacle = try await rotation.retireKeys(in: folder, at: connection) {
                    Console.warn("\(warning): \(obstacle)")
                }
            } catch {
                Console.warn("the old keys may still work; run the command again to finish")
                throw error
            }
        }
        Console.line("\(channel) epoch \(delegation.epoch)")
        if let gap = rotation.gaps.first { throw Failure("\(gap), so \(warning)", code: 2) }
    }
}

extension Failure {
    static func unknownChannel(_ channel: String) -> Failure {
        Failure("there is no channel '\(channel)'; see 'meshctl content list'", code: 4)
    }

    static func filesGone(_ release: String) -> Failure {
        Failure(
            "the files of release '\(release)' are not on this server; 'meshctl content list' shows which are stored",
            code: 4)
    }
}
