// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto

struct Publish: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "publish", abstract: "Publish a directory as a new release of a channel.",
        discussion: """
            Uploads only the data that the server lacks, and prints the release number. The first \
            release of a channel needs the mesh's root keys and creates the channel's publish \
            keys. Later releases need only the publish keys. Publishing the same files with the \
            same options again changes nothing, unless their rollout was halted.

            Version control data and system files, such as .git and .DS_Store, are left out and \
            listed on standard error. Nothing is published if a file is still being written, or \
            if the directory changes meanwhile.

            With --stage, sites get the release in turn. A stage opens when the previous one has \
            been healthy for the --hold time, and a failed probe halts the rollout. Sites that are \
            in no stage come last. A percentage is rounded up to whole sites outside the centre, \
            and the stages are listed on standard error. A stage without servers only waits for the \
            --hold time, so an unknown site or group gets a warning.

            A new release cancels those that are scheduled for the same or a later time, unless \
            you give --keep-scheduled. That needs consent, and so does a release without \
            content, or with a private key, token, ticket or backup.

            Examples:
              meshctl content publish signage ./signage --message "autumn menu"
              meshctl content publish signage ./christmas --activate-at 2036-12-24T06:00
              meshctl content publish signage ./signage --stage site:s1 --stage 10% --hold 5m
            """)

    @Argument(help: "The channel.") var channel: String
    @Argument(help: "The directory to publish.") var folder: String
    @OptionGroup var keys: KeysOption
    @Option(help: "The audience: all, site:NAME or group:NAME.") var to = "all"
    @Option(help: "A description of the release.") var message = ""
    @Option(help: "When to activate it, in each site's local time, such as 2036-12-24T06:00.")
    var activateAt = ""
    @OptionGroup var scheduled: ScheduleOptions
    @Option(help: "A rollout stage: site:NAME[,NAME], group:NAME, 10% or all. Repeatable.")
    var stage: [String] = []
    @Option(duration: .seconds, help: "How long a stage must be healthy before the next opens.")
    var hold: UInt32 = 600
    @OptionGroup var files: FolderOptions
    @Flag(help: "Consent to a release without content.")
    var allowEmpty = false
    @Flag(help: "Show what would be published without publishing it.") var dryRun = false
    @Option(help: "For a new channel: the number of publish keys. All must sign each release.")
    var publishers = 1
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { .verification }

    func validate() throws {
        guard Name.isValid(channel) else {
            throw ValidationError(
                "'\(channel)' is not a valid channel name; use letters, digits, '.', '_' and '-'")
        }
        guard message.utf8.count <= ContentSpecification.messageBytesMax else {
            throw ValidationError(
                "--message may have at most \(ContentSpecification.messageBytesMax) bytes")
        }
        guard Release.isTime(activateAt),
            activateAt.isEmpty || ChannelSchedule.isValid(time: activateAt)
        else {
            throw ValidationError(
                "--activate-at '\(activateAt)' is not a valid local time, such as 2036-12-24T06:00")
        }
        _ = try stages()
        try Publication.check(publishers: publishers, threshold: publishers)
    }

    func run() async throws {
        let client = try connection.client()
        let keyDirectory = try keys.folder(for: connection)
        let root = try keyDirectory.root()
        let latest = try await Publication.latest(client, channel, root: root)
        let source = try ContentFolder(folder, channel: channel, options: files)
        try await source.snapshot.waitUntilQuiet()
        try source.snapshot.check(cache: source.cache)
        try await warn(about: source, after: latest, client)
        let bytes = source.manifest.encoded
        let manifest = Manifest.id(ofManifest: bytes)
        let audience = try Publication.audience(to)
        let schedule = ChannelSchedule(channel, in: try await client.acceptingPartial.content())
        let displaced: [ReleaseView] = schedule.displaced(byTime: activateAt, for: audience)
        let rollout = await StageResolution(
            try stages(), channel: channel, audience: audience, at: client)
        if let view = schedule.release(atTime: activateAt, for: audience),
            !view.isHalted, view.manifest == "\(manifest)",
            !scheduled.cancelScheduled || displaced.allSatisfy({ $0.release == view.release })
        {
            let current: SignedRelease = try await Publication.signedRelease(
                view.release, of: channel, client, root: root)
            if try repeats(current.release, manifest: manifest),
                rollout.matches(current.release.stages, view),
                try current.delegation.epoch == self.delegation(keyDirectory, latest).epoch
            {
                keyDirectory.unlock()
                return try await keep(current, source: source, at: client)
            }
        }
        let plan = scheduled.plan(for: displaced) {
            $0.time == activateAt || ($0.audience == "\(audience)" && $0.manifest == "\(manifest)")
        }
        rollout.show()
        try Consent.require(
            risks(of: source) + schedule.risks(ofTime: activateAt) + plan.risks,
            isDryRun: dryRun)
        let delegation = try delegation(keyDirectory, latest)
        let number = try keyDirectory.nextRelease(
            of: channel, delegation, after: latest?.release.number, persists: !dryRun)
        let release = Release(
            channel: channel, number: number, audience: audience, manifest: manifest,
            manifestBytes: UInt32(bytes.count), totalBytes: source.manifest.byteCount,
            files: UInt32(source.manifest.files.count), created: SigningClock.now,
            message: message, activateAt: activateAt, stages: rollout.stages, holdSeconds: hold)
        if dryRun {
            try await printDryRun(client, source, latest: latest, release: release)
            for note in plan.notes { Console.report("dry run: \(note)") }
            return
        }
        let signer = ReleaseSigner(
            client: client, keys: keyDirectory, root: root, delegation: delegation,
            schedule: schedule)
        let signed = try signer.sign(release, after: try await signer.predecessor(of: release))
        let reissues = try await signer.reissue(plan.kept, after: release)
        keyDirectory.unlock()
        try await Publication.send(client, signed, manifest: bytes, source: source)
        Console.line("\(channel) \(release.number)")
        for note in plan.notes { Console.report(note) }
        try await signer.publish(reissues)
    }

    private func repeats(_ release: Release, manifest: Digest) throws -> Bool {
        try release.manifest == manifest && release.audience == Publication.audience(to)
            && release.activateAt == activateAt
            && (release.stages.isEmpty || release.holdSeconds == hold)
            && (message.isEmpty || release.message == message)
    }

    /// Reports an existing release as the result, and uploads any chunks that the server has lost.
    private func keep(
        _ signed: SignedRelease, source: ContentFolder, at client: NodeClient
    ) async throws {
        let name: String = "\(channel) \(signed.release.number)"
        if dryRun { return Console.line("would publish nothing: \(name) has these files") }
        let uploaded: Int = try await Publication.send(
            client, signed, manifest: source.manifest.encoded, source: source)
        Console.line(name)
        guard uploaded == 0 else {
            return Console.report(
                "repaired: the server lacked chunks of \(name); uploaded again: \(uploaded)")
        }
        let advice: String =
            channel == UpgradeGate.channel ? "" : "; a new --message publishes them again"
        Console.report("unchanged: \(name) already has these files\(advice)")
    }

    private func risks(of source: ContentFolder) -> [String] {
        guard source.manifest.byteCount == 0, !allowEmpty else {
            let likely: [FolderSnapshot.File] = source.snapshot.files.filter {
                Secret.isLikely(at: $0.path, isPrivate: $0.isPrivate)
            }
            return Secret.risks(ofSending: likely.map { "\(folder)/\($0.path)" }, to: channel)
        }
        let state = source.manifest.files.isEmpty ? "has no files" : "has only empty files"
        return ["\(folder) \(state), so '\(channel)' will serve no content"]
    }

    /// Warns of excluded files, and of a fallback page that only the previous release has.
    private func warn(
        about source: ContentFolder, after latest: SignedRelease?, _ client: NodeClient
    ) async throws {
        let excluded = source.snapshot.excluded.sorted()
        if !excluded.isEmpty {
            let names: String = Console.abbreviated(excluded).replacing("\r", with: "")
            Console.report("left out \(names); --include-all publishes them")
        }
        func hasFallback(_ manifest: Manifest) -> Bool {
            manifest.files.contains { $0.path == FallbackPage.path }
        }
        // Searching for the name spares most publications the cost of decoding a manifest.
        let name = Array(FallbackPage.path.utf8)
        guard !hasFallback(source.manifest), let release = latest?.release,
            let previous = try await client.manifest("\(release.manifest)"),
            previous.indices.contains(where: {
                previous[$0] == name[0] && previous[$0...].starts(with: name)
            }),
            hasFallback(try Manifest(decoding: previous))
        else { return }
        Console.report(
            "release \(release.number) has a fallback page and this one has none; see --fallback")
    }

    /// Returns the newest root-signed list of the channel's publish keys, or creates the first.
    private func delegation(_ folder: KeyDirectory, _ latest: SignedRelease?) throws
        -> PublisherDelegation
    {
        let own = try folder.delegation(channel)
        if let own, own.epoch >= latest?.delegation.epoch ?? 0 { return own }
        if let latest { return latest.delegation }
        guard !dryRun else {
            return PublisherDelegation(
                channel: channel, epoch: 1, threshold: 1, keys: [.zero], root: try folder.root(),
                signers: [])
        }
        return try folder.makeDelegation(
            channel, epoch: 1, publishers: publishers, threshold: publishers)
    }

    private func stages() throws -> [Stage] {
        var stages = try stage.map { text -> Stage in
            guard let stage = Stage(text) else {
                throw ValidationError(
                    "--stage '\(text)' is not site:NAME[,NAME], group:NAME, a percentage from 1% to 100%, or all"
                )
            }
            if case .sites(let names) = stage, names.count > ContentSpecification.stageSitesMax {
                throw ValidationError(
                    "a stage may name at most \(ContentSpecification.stageSitesMax) sites; use a group"
                )
            }
            return stage
        }
        if let last = stages.last, last != .all { stages.append(.all) }
        guard stages.count <= ContentSpecification.stagesMax else {
            throw ValidationError(
                "a rollout may have at most \(ContentSpecification.stagesMax) stages, including the final 'all'"
            )
        }
        return stages
    }

    private func printDryRun(
        _ client: NodeClient, _ source: ContentFolder, latest: SignedRelease?, release: Release
    ) async throws {
        var known: Set<Digest> = []
        if let latest, let old = try await client.manifest("\(latest.release.manifest)") {
            known = Set(try Manifest(decoding: old).files.flatMap(\.chunks).map(\.id))
        }
        let new = source.layout.chunks.filter { !known.contains($0.id) }
        let bytes = new.reduce(0) { $0 + UInt64($1.byteCount) }
        Console.line(
            "would publish \(channel) \(release.number): \(release.files) files, \(Console.size(release.totalBytes)); \(Console.size(bytes)) new"
        )
    }
}
