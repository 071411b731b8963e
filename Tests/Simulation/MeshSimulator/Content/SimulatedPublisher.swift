// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshCrypto
internal import MeshTrust

/// Makes the releases of one channel, each together with the checker's description of it.
struct SimulatedPublisher {
    typealias Published = (signed: SignedRelease, description: RolloutChecker.Publication)

    static let channel = "menu"
    static let sites = ["hq", "s1", "s2", "s3"]
    /// A minute that no run reaches.
    private static let distantMinute = 1200

    private let delegation: PublisherDelegation
    private let mesh: MeshID
    private var version: UInt64 = 0
    /// The files of the latest release that was not scheduled, which a rollback restores.
    private var previousFiles: Int?

    init() {
        let key = SigningKey(seed: .zero)
        let root = RootDocument(
            name: "simulated", created: 0, threshold: 1, roots: [key], enrol: [key.publicKey.id])
        mesh = root.meshID
        delegation = PublisherDelegation(
            channel: Self.channel, epoch: 1, threshold: 1, keys: [key.publicKey.id], root: root,
            signers: [])
    }

    /// A local time on the day on which every run takes place.
    static func localTime(minute: Int) -> String {
        func padded(_ number: Int) -> String { number < 10 ? "0\(number)" : "\(number)" }
        return "2030-01-01T\(padded(minute / 60)):\(padded(minute % 60))"
    }

    static func bytes(_ number: Int) -> Bytes32 {
        Bytes32([UInt8](repeating: UInt8(number), count: 32)) ?? .zero
    }

    static func files(of manifest: Digest) -> Int { Int(manifest.bytes.array[0]) }

    /// A new release that may be scheduled, staged, both or neither.
    mutating func next(minute now: Int, random: inout SeededGenerator) -> Published {
        version += 2
        var minute = 0
        switch random.next() % 6 {
        case 0, 1: minute = now + Int(random.next() % 5)
        case 2: minute = Self.distantMinute + Int(random.next() % 3)
        default: break
        }
        let files = Int(version)
        var release = self.release(version, files: files)
        if minute > 0 { release.activateAt = Self.localTime(minute: minute) }
        var stageOfSite: [String: Int] = [:]
        if random.next() % 3 == 0 {
            let early = Self.sites.shuffled(using: &random).prefix(1 + Int(random.next() % 2))
            release.stages = early.map { Stage.sites([$0]) } + [Stage.all]
            release.holdSeconds = UInt32(random.next() % 40)
            for site in Self.sites { stageOfSite[site] = early.firstIndex(of: site) ?? early.count }
        }
        let rollback: Release? = previousFiles.map { self.release(version + 1, files: $0) }
        if minute == 0 { previousFiles = files }
        return (
            SignedRelease(
                release, delegation: delegation, mesh: mesh, signers: [],
                presignedRollback: rollback),
            RolloutChecker.Publication(
                files: files, minute: minute, stages: stageOfSite, stageCount: release.stages.count,
                holdSeconds: Double(release.holdSeconds))
        )
    }

    /// Wraps a release of any channel. Only the decoding of a record checks the delegation.
    func signed(_ release: Release) -> SignedRelease {
        SignedRelease(release, delegation: delegation, mesh: mesh, signers: [])
    }

    /// The rollback that was signed together with a release.
    static func rollback(of signed: SignedRelease) -> Published? {
        guard let rollback = signed.rollback else { return nil }
        let description = RolloutChecker.Publication(
            files: files(of: rollback.release.manifest), minute: 0, stages: [:], stageCount: 0,
            holdSeconds: 0)
        return (rollback, description)
    }

    private func release(_ version: UInt64, files: Int) -> Release {
        Release(
            channel: Self.channel, number: ReleaseNumber(epoch: 1, version: version),
            audience: .all, manifest: Digest(Self.bytes(files)), manifestBytes: 1, totalBytes: 1,
            files: 1, created: 0)
    }
}
