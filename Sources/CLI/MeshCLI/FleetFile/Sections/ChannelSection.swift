// SPDX-License-Identifier: Apache-2.0

import MeshContent
import MeshTrust

/// The content channels of a fleet file. A channel exists once it has publish keys, and cannot be
/// removed.
struct ChannelSection: FleetSection {
    private let keys: KeyDirectory
    /// The newest delegation of each channel.
    private let delegations: [String: PublisherDelegation]

    /// This needs the centre, because another copy of the keys may have created a channel.
    init?(observing mesh: ManagedMesh) async throws {
        guard let client = mesh.client else { return nil }
        let fleet = try await FleetDelegations(at: client, root: mesh.keys.root())
        if let gap = fleet.gaps.first { throw Failure(gap) }
        let own: [PublisherDelegation] = try mesh.keys.channels().compactMap(mesh.keys.delegation)
        keys = mesh.keys
        delegations = Dictionary((own + fleet.delegations).map { ($0.channel, $0) }) {
            $0.epoch >= $1.epoch ? $0 : $1
        }
    }

    func export(into file: inout FleetFile) {
        file.channels = delegations.mapValues { FleetFile.Channel(publishers: $0.keys.count) }
    }

    func steps(toward file: FleetFile) throws -> [FleetStep] {
        try channels(in: file).sortedByKey.compactMap { name, channel in
            guard let count = delegations[name]?.keys.count else {
                return try creation(of: name, channel)
            }
            guard count != channel.publishers else { return nil }
            throw FleetFileError(
                "'\(name)' has \(Console.count(count, "publisher")); to change that, run: meshctl content rotate \(name) --publishers \(channel.publishers)",
                line: channel.line)
        }
    }

    /// A file that plans upgrades implies their channel, so that the root keys can go offline.
    private func channels(in file: FleetFile) -> [String: FleetFile.Channel] {
        guard delegations[UpgradeGate.channel] == nil,
            let line = file.levels.filter({ !$0.upgrades.isEmpty }).map(\.line).min()
        else { return file.channels }
        return file.channels.merging([UpgradeGate.channel: .init(line: line)]) { own, _ in own }
    }

    private func creation(of name: String, _ channel: FleetFile.Channel) throws -> FleetStep {
        // The files are only counted, so that a plan needs no passphrase.
        let needed = Int(try keys.root().current.threshold)
        guard try keys.keyFiles(startingWith: "root-").count >= needed else {
            throw FleetFileError(
                "the new channel '\(name)' needs \(Console.count(needed, "root key")); copy root-*.key to \(keys.path), and remove them afterwards",
                line: channel.line)
        }
        return FleetStep(.add, ["channel \(name)"]) {
            _ = try keys.makeDelegation(
                name, epoch: 1, publishers: channel.publishers, threshold: channel.publishers)
        }
    }
}
