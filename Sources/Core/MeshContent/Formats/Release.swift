// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshTrust

/// Identifies and orders the releases of a channel. It is written as `EPOCH.VERSION`.
package struct ReleaseNumber: Hashable, Comparable, Sendable {
    /// The epoch of the `PublisherDelegation` whose keys signed the release.
    package let epoch: UInt32
    /// Increases with each release within an epoch.
    package let version: UInt64

    package init(epoch: UInt32, version: UInt64) {
        self.epoch = epoch
        self.version = version
    }

    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, let epoch = UInt32(parts[0]), let version = UInt64(parts[1]) else {
            return nil
        }
        self.init(epoch: epoch, version: version)
    }

    package static func < (lhs: ReleaseNumber, rhs: ReleaseNumber) -> Bool {
        (lhs.epoch, lhs.version) < (rhs.epoch, rhs.version)
    }
}

extension ReleaseNumber: CustomStringConvertible {
    package var description: String { "\(epoch).\(version)" }
}

/// The sites that receive a release in one step of a staged rollout.
package enum Stage: Hashable, Sendable {
    case sites([String])
    case group(String)
    /// A percentage of all sites, chosen by a hash of the channel and the site's name.
    case percent(UInt8)
    case all

    /// A site's number from 0 to 99 in a channel. A percentage above it includes the site.
    static func percentile(of site: String, in channel: String) -> UInt8 {
        let hash = Blake2b.hash(Array("\(channel)\u{0}\(site)".utf8)).array
        return UInt8((UInt16(hash[0]) << 8 | UInt16(hash[1])) % 100)
    }

    func includes(_ site: String, groups: [String], in channel: String) -> Bool {
        switch self {
        case .all: true
        case .sites(let names): names.contains(site)
        case .group(let name): groups.contains(name)
        case .percent(let share): Self.percentile(of: site, in: channel) < share
        }
    }
}

extension Stage: LosslessStringConvertible {
    /// Parses `site:NAME[,NAME]`, `group:NAME`, `10%` or `all`.
    package init?(_ text: String) {
        let parts = text.split(separator: ":", maxSplits: 1)
        let names: [String] = parts.dropFirst().flatMap { $0.split(separator: ",") }.map { "\($0)" }
        let areValid = !names.isEmpty && names.allSatisfy { Name.isValid($0) }
        if text == "all" {
            self = .all
        } else if text.hasSuffix("%"), let share = UInt8(text.dropLast()), 1...100 ~= share {
            self = .percent(share)
        } else if areValid, parts[0] == "group", names.count == 1 {
            self = .group(names[0])
        } else if areValid, parts[0] == "site" || parts[0] == "sites" {
            self = .sites(names)
        } else {
            return nil
        }
    }

    package var description: String {
        switch self {
        case .sites(let names): "site:" + names.joined(separator: ",")
        case .group(let name): "group:\(name)"
        case .percent(let share): "\(share)%"
        case .all: "all"
        }
    }
}

/// The metadata of one version of a channel, which is a named set of files published to sites.
package struct Release: Hashable, Sendable {
    package var channel: String
    package var number: ReleaseNumber
    package var audience: Audience
    /// The hash of the manifest's bytes.
    package var manifest: Digest
    package var manifestBytes: UInt32
    package var totalBytes: UInt64
    package var files: UInt32
    /// Milliseconds since 1970, by the publisher's clock. It does not affect the order of releases.
    package var created: UInt64
    package var message: String
    /// When to activate it, as `yyyy-MM-ddTHH:mm` in each site's local time; empty for immediately.
    package var activateAt: String
    /// The steps of its rollout. Without any, all sites receive it at once.
    package var stages: [Stage]
    /// How long each stage must be healthy before the next one opens.
    package var holdSeconds: UInt32
    /// The earlier version whose files this release restores; 0 if it is not a rollback.
    package var rollbackOf: UInt64

    package init(
        channel: String, number: ReleaseNumber, audience: Audience, manifest: Digest,
        manifestBytes: UInt32, totalBytes: UInt64, files: UInt32, created: UInt64,
        message: String = "", activateAt: String = "", stages: [Stage] = [],
        holdSeconds: UInt32 = 0, rollbackOf: UInt64 = 0
    ) {
        self.channel = channel
        self.number = number
        self.audience = audience
        self.manifest = manifest
        self.manifestBytes = manifestBytes
        self.totalBytes = totalBytes
        self.files = files
        self.created = created
        self.message = message
        self.activateAt = activateAt
        self.stages = stages
        self.holdSeconds = holdSeconds
        self.rollbackOf = rollbackOf
    }

    /// The canonical encoding, which publishers sign.
    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.short(channel.utf8)
        writer.u32(number.epoch)
        writer.u64(number.version)
        writer.audience(audience)
        writer.append(manifest)
        writer.u32(manifestBytes)
        writer.u64(totalBytes)
        writer.u32(files)
        writer.u64(created)
        writer.medium(Array(message.utf8))
        writer.short(activateAt.utf8)
        writer.u32(holdSeconds)
        writer.u64(rollbackOf)
        writer.u8(UInt8(stages.count))
        for stage in stages { Self.encode(stage, to: &writer) }
        writer.u8(0)
        return writer.bytes
    }

    private static func encode(_ stage: Stage, to writer: inout WireWriter) {
        switch stage {
        case .all: writer.u8(0)
        case .sites(let names):
            writer.u8(1)
            writer.u8(UInt8(names.count))
            for name in names { writer.short(name.utf8) }
        case .group(let name):
            writer.u8(2)
            writer.short(name.utf8)
        case .percent(let share):
            writer.u8(3)
            writer.u8(share)
        }
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("release version") }
        channel = try reader.name("channel")
        number = ReleaseNumber(epoch: try reader.u32(), version: try reader.u64())
        audience = try reader.audience()
        manifest = try reader.bytes32()
        manifestBytes = try reader.u32()
        totalBytes = try reader.u64()
        files = try reader.u32()
        created = try reader.u64()
        let text = try reader.medium("message", limit: ContentSpecification.messageBytesMax)
        guard let message = String(validating: text, as: UTF8.self) else {
            throw .invalid("message")
        }
        self.message = message
        activateAt = String(decoding: try reader.short(), as: UTF8.self)
        holdSeconds = try reader.u32()
        rollbackOf = try reader.u64()
        let count = Int(try reader.u8())
        guard count <= ContentSpecification.stagesMax else { throw .invalid("stages") }
        stages = try (0..<count).map { _ throws(WireError) in try Self.stage(&reader) }
        guard try reader.u8() == 0 else { throw .invalid("extension") }
        try reader.finish()
        guard number.version > 0, Self.isTime(activateAt),
            manifestBytes <= ContentSpecification.manifestBytesMax,
            totalBytes <= ContentSpecification.releaseBytesMax,
            files <= ContentSpecification.filesMax
        else { throw .invalid("release") }
    }

    private static func stage(_ reader: inout WireReader) throws(WireError) -> Stage {
        switch try reader.u8() {
        case 0: return .all
        case 1:
            let count = Int(try reader.u8())
            guard (1...ContentSpecification.stageSitesMax).contains(count) else {
                throw .invalid("stage")
            }
            return .sites(try (0..<count).map { _ throws(WireError) in try reader.name("site") })
        case 2: return .group(try reader.name("group"))
        case 3:
            let share = try reader.u8()
            guard (1...100).contains(share) else { throw .invalid("percent") }
            return .percent(share)
        default: throw .invalid("stage")
        }
    }

    /// Whether a text is `yyyy-MM-ddTHH:mm` or empty.
    package static func isTime(_ text: String) -> Bool {
        if text.isEmpty { return true }
        let shape = Array("dddd-dd-ddTdd:dd".utf8)
        let bytes = Array(text.utf8)
        return bytes.count == shape.count
            && zip(bytes, shape).allSatisfy { byte, form in
                form == UInt8(ascii: "d") ? (48...57).contains(byte) : byte == form
            }
    }

    /// Returns the index of the first stage that includes a site, or nil if none does.
    package func stage(of site: String, groups: [String]) -> Int? {
        if stages.isEmpty { return 0 }
        return stages.firstIndex { $0.includes(site, groups: groups, in: channel) }
    }
}

/// A release with its publishers' signatures and the delegation that authorises their keys.
///
/// This is the body of a record in `_content`. A server needs only the root document to verify it.
package struct SignedRelease: Hashable, Sendable {
    package static let byteCountMax = 16 << 10

    package let delegation: PublisherDelegation
    package let release: Release
    package let body: [UInt8]
    package let signatures: [IndexedSignature]
    /// A pre-signed release with the next version number and the previous release's files, so that
    /// rolling back needs no key. It is nil for a channel's first release.
    package let presignedRollback: PresignedRollback?

    package struct PresignedRollback: Hashable, Sendable {
        package let body: [UInt8]
        package let signatures: [IndexedSignature]
    }

    package init(
        _ release: Release, delegation: PublisherDelegation, mesh: MeshID, signers: [SigningKey],
        presignedRollback: Release? = nil
    ) {
        self.delegation = delegation
        self.release = release
        body = release.encoded
        signatures = IndexedSignature.sign(
            body, .release, mesh: mesh, keys: delegation.keys, signers: signers)
        self.presignedRollback = presignedRollback.map { rollback in
            let bytes = rollback.encoded
            return PresignedRollback(
                body: bytes,
                signatures: IndexedSignature.sign(
                    bytes, .release, mesh: mesh, keys: delegation.keys, signers: signers))
        }
    }

    private init(
        delegation: PublisherDelegation, release: Release, presignedRollback: PresignedRollback
    ) {
        self.delegation = delegation
        self.release = release
        body = presignedRollback.body
        signatures = presignedRollback.signatures
        self.presignedRollback = nil
    }

    /// Decodes a release, and verifies its delegation, its signatures and its rollback.
    package init(decoding bytes: [UInt8], root: RootDocument) throws(ReleaseError) {
        var reader = WireReader(bytes)
        delegation = try PublisherDelegation(from: &reader, root: root)
        do throws(WireError) {
            guard bytes.count <= Self.byteCountMax else {
                throw .tooLong("release", bytes.count, limit: Self.byteCountMax)
            }
            body = try reader.medium("release", limit: Self.byteCountMax)
            signatures = try IndexedSignature.decodeList(&reader)
            switch try reader.u8() {
            case 0: presignedRollback = nil
            case 1:
                presignedRollback = PresignedRollback(
                    body: try reader.medium("release", limit: Self.byteCountMax),
                    signatures: try IndexedSignature.decodeList(&reader))
            default: throw .invalid("way back")
            }
            try reader.finish()
            release = try Release(decoding: body)
        } catch {
            throw .malformed("release", error)
        }
        try Self.verify(
            release, body, signatures: signatures, delegation: delegation, mesh: root.meshID)
        if let presignedRollback {
            let rollback: Release
            do { rollback = try Release(decoding: presignedRollback.body) } catch {
                throw .malformed("release", error)
            }
            guard
                rollback.number
                    == ReleaseNumber(
                        epoch: release.number.epoch, version: release.number.version + 1)
            else { throw .wrongChannel }
            try Self.verify(
                rollback, presignedRollback.body, signatures: presignedRollback.signatures,
                delegation: delegation,
                mesh: root.meshID)
        }
    }

    private static func verify(
        _ release: Release, _ body: [UInt8], signatures: [IndexedSignature],
        delegation: PublisherDelegation,
        mesh: MeshID
    ) throws(ReleaseError) {
        guard release.channel == delegation.channel, release.number.epoch == delegation.epoch,
            release.number.version < .max
        else { throw .wrongChannel }
        try IndexedSignature.verify(
            signatures, body, context: .release, mesh: mesh, keys: delegation.keys,
            threshold: Int(delegation.threshold))
    }

    /// The pre-signed rollback as a release that can be published.
    package var rollback: SignedRelease? {
        guard let presignedRollback, let release = try? Release(decoding: presignedRollback.body)
        else { return nil }
        return SignedRelease(
            delegation: delegation, release: release, presignedRollback: presignedRollback)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        delegation.encode(to: &writer)
        writer.medium(body)
        IndexedSignature.encode(signatures, to: &writer)
        writer.u8(presignedRollback == nil ? 0 : 1)
        if let presignedRollback {
            writer.medium(presignedRollback.body)
            IndexedSignature.encode(presignedRollback.signatures, to: &writer)
        }
        return writer.bytes
    }

    /// Each release has its own record key, so that none can overwrite another.
    package static func key(_ channel: String, _ number: ReleaseNumber) throws(KeyError)
        -> RecordKey
    {
        try RecordKey("\(channel)/\(number.epoch)/\(number.version)")
    }

    package static func scope(for audience: Audience) -> Scope {
        Scope(namespace: ContentSpecification.namespace, audience: audience)
    }
}
