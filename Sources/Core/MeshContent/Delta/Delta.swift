// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Names a part of a release (the target), and the part of another release (the base) against which
/// it is compressed. The result is the delta's patch. Both parts are limited in size, so a large
/// file takes several deltas but no more memory.
package struct Delta: Hashable, Sendable {
    package enum Subject: Hashable, Sendable {
        /// The manifest from an offset, against the base's manifest around that offset.
        case manifest(offset: Int)
        /// Ranges of chunk indices in each of the two releases.
        case chunks([Range<Int>], base: [Range<Int>])
    }

    package enum Outcome: Equatable, Sendable {
        case patch([UInt8])
        /// A patch would be nearly as large as the target.
        case noSaving
        /// The data is missing, damaged or above the limits.
        case unreadable
    }

    static let targetBytesMax: Int = 4 << 20
    static let baseBytesMax: Int = 8 << 20
    /// How far a base can reach beyond each end of the largest target.
    static let marginBytes: Int = (baseBytesMax - targetBytesMax) / 2
    /// The limit on the chunks of the target, and on those of the base.
    static let chunksMax: Int = 1024
    /// A patch is transferred in parts of this size.
    static let partBytes: Int = 32 << 10

    package let manifest: Digest
    package let base: Digest
    let subject: Subject

    package init(_ subject: Subject, of manifest: Digest, base: Digest) {
        self.subject = subject
        self.manifest = manifest
        self.base = base
    }

    /// The indices of the target's chunks; empty for a manifest.
    var chunks: [Int] {
        if case .chunks(let ranges, _) = subject { Array(ranges.joined()) } else { [] }
    }

    /// Whether the patch is likely to be computed within milliseconds.
    var isSmall: Bool {
        guard case .chunks(let target, let base) = subject else {
            return subject == .manifest(offset: 0)
        }
        return (target + base).reduce(0) { $0 + $1.count } <= 16
    }

    /// Names the patch by the content of its target and base, whichever releases contain them.
    func name(in source: some ContentSource) -> Digest {
        var writer = WireWriter()
        switch subject {
        case .manifest(let offset):
            writer.append(manifest)
            writer.append(base)
            writer.count(offset)
        case .chunks(let target, let baseRanges):
            for (release, ranges) in [(manifest, target), (base, baseRanges)] {
                guard let chunks = source.layout(release)?.chunks else { continue }
                for index in ranges.joined() { writer.append(chunks[index].id) }
                writer.count(ranges.joined().count)
            }
        }
        return Blake2b.hash(writer.bytes)
    }

    /// Reads and compresses megabytes, so the caller should not be serving peers meanwhile.
    package func compute(from source: some ContentSource) -> Outcome {
        guard let target = readTarget(from: source), let base = readBase(from: source) else {
            return .unreadable
        }
        let limit: Int = target.count - target.count / 16
        return DeltaCodec.patch(from: base, to: target, limit: limit).map(Outcome.patch)
            ?? .noSaving
    }

    private func readTarget(from source: some ContentSource) -> [UInt8]? {
        switch subject {
        case .manifest(let offset):
            source.manifestPart(of: manifest, from: offset, limit: Self.targetBytesMax)
        case .chunks(let ranges, _):
            source.concatenate(ranges, of: manifest, limit: Self.targetBytesMax)
        }
    }

    func readBase(from source: some ContentSource) -> [UInt8]? {
        switch subject {
        case .manifest(let offset):
            source.manifestPart(
                of: base, from: max(0, offset - Self.marginBytes), limit: Self.baseBytesMax)
        case .chunks(_, let ranges):
            source.concatenate(ranges, of: base, limit: Self.baseBytesMax)
        }
    }
}
