// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshContent
import MeshTrust

struct UpgradePause: KeyedCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "pause", abstract: "Stop the rollout until you publish again.",
        discussion: """
            A server that is installing finishes, and no other begins once it has heard of the \
            pause. To resume, repeat 'upgrade publish'. This needs the same keys.

            Example:
              meshctl upgrade pause
            """)

    /// No site is in this group, and no stage follows it.
    private static let nobody: Stage = .group("holdfast.paused")

    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { .verification }

    func run() async throws {
        let channel: String = UpgradeGate.channel
        let client: NodeClient = try connection.client()
        let folder: KeyDirectory = try keys.folder(for: connection)
        let root: RootDocument = try folder.root()
        guard let latest = try await Publication.latest(client, channel, root: root) else {
            throw Failure("no upgrade has been published", code: 4)
        }
        guard latest.release.message != UpgradeGate.pause else {
            return Console.line("the rollout is already paused")
        }
        let own: PublisherDelegation = try folder.delegation(channel) ?? latest.delegation
        let delegation: PublisherDelegation =
            own.epoch >= latest.delegation.epoch ? own : latest.delegation
        var pause: Release = latest.release
        pause.number = try folder.nextRelease(of: channel, delegation, after: pause.number)
        pause.created = SigningClock.now
        pause.message = UpgradeGate.pause
        pause.stages = [Self.nobody]
        let signer = ReleaseSigner(
            client: client, keys: folder, root: root, delegation: delegation,
            schedule: ChannelSchedule(channel, in: try await client.acceptingPartial.content()))
        _ = try await client.commitPublication(signer.sign(pause, after: nil).encoded)
        Console.line("paused the rollout of \(latest.release.message)")
        Console.report("to resume it, repeat 'meshctl upgrade publish' with its stages")
    }
}
