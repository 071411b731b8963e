// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshContent
import MeshCore
import MeshCrypto

/// The keys and counters with which an operator signs the releases of content channels.
extension KeyDirectory {
    func keyFiles(startingWith prefix: String) throws -> [String] {
        let names: [String] = try FileManager.default.names(in: path)
        return names.filter { $0.hasPrefix(prefix) && $0.hasSuffix(".key") }.sorted()
    }

    func signingKeys(_ prefix: String) throws -> [SigningKey] {
        try keyFiles(startingWith: prefix).map {
            guard let seed = Bytes32(try readSecret($0)) else {
                throw Failure("\(path)/\($0) is not a valid key file")
            }
            return SigningKey(seed: seed, isGuarded: true)
        }
    }

    /// Creates publish keys for a channel, and a delegation to them that the root keys sign.
    func makeDelegation(
        _ channel: String, epoch: UInt32, publishers: Int, threshold: Int
    ) throws -> PublisherDelegation {
        let root = try root()
        let roots = try rootKeys(of: root, for: "creating publish keys for '\(channel)'")
        let keys = try (0..<publishers).map { _ in try Self.newKey() }
        for (index, key) in keys.enumerated() {
            try writeSecret(key.seed.array, "publish-\(channel)-\(epoch)-\(index + 1).key")
        }
        let delegation = PublisherDelegation(
            channel: channel, epoch: epoch, threshold: UInt8(threshold),
            keys: keys.map(\.publicKey.id), root: root, signers: roots)
        var writer = WireWriter()
        delegation.encode(to: &writer)
        try write(writer.bytes, "charter-\(channel)")
        Console.report(
            "created the publish keys of channel '\(channel)': \(path)/publish-\(channel)-\(epoch)-*.key"
        )
        return delegation
    }

    /// The channels for which the directory has a publisher delegation (a `charter-` file).
    func channels() throws -> [String] {
        let names = try FileManager.default.names(in: path)
        return names.filter { $0.hasPrefix("charter-") }.map { String($0.dropFirst(8)) }.sorted()
    }

    func delegation(_ channel: String) throws -> PublisherDelegation? {
        let file = "charter-\(channel)"
        guard hasFile(file) else { return nil }
        var reader = WireReader(try read(file))
        do { return try PublisherDelegation(from: &reader, root: try root()) } catch {
            throw Failure("\(path)/\(file): \(error)")
        }
    }

    /// Allocates the number of a channel's next release.
    ///
    /// The number is saved before it is signed, so a server that hides releases cannot cause one
    /// number to be signed twice.
    ///
    /// - Parameters:
    ///   - latest: the newest release that the server reports.
    ///   - persists: false for a dry run.
    func nextRelease(
        of channel: String, _ delegation: PublisherDelegation, after latest: ReleaseNumber?,
        persists: Bool = true
    ) throws -> ReleaseNumber {
        let name = "last-release-\(channel)"
        var last: ReleaseNumber?
        if hasFile(name) {
            let text = String(decoding: try read(name), as: UTF8.self)
            last = ReleaseNumber(text.stripped)
            guard last != nil else {
                throw Failure(
                    "\(path)/\(name) is corrupt; write the newest release number into it, such as 1.4"
                )
            }
        }
        let versions = [last, latest].compactMap(\.self).filter { $0.epoch == delegation.epoch }
            .map(\.version)
        let version = versions.max() ?? 0
        guard version < .max - 3 else {
            throw Failure(
                "channel '\(channel)' has used all release numbers of epoch \(delegation.epoch); run 'meshctl content rotate'"
            )
        }
        // Releases get even numbers. The next odd one is for the release's pre-signed rollback.
        let number = ReleaseNumber(epoch: delegation.epoch, version: version / 2 * 2 + 2)
        if persists { try write(Array("\(number)\n".utf8), name) }
        return number
    }
}
