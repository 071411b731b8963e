// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides which records of one scope an operator has ordered to be destroyed (see `Erasure`).
package struct ErasureSet: Sendable {
    /// A version is erased if it is stamped at or before `before`, or lies within a log's cutoff.
    private struct Extent {
        var before: UInt64 = 0
        var cutoffs: [Dot] = []
    }

    private let scope: Scope
    private let mesh: MeshID
    private var extents: [Erasure.Target: Extent] = [:]
    private var prefixLengths: Set<Int> = []
    /// The ids of the erasures, the newest first.
    package let ids: [String]
    /// In the order of `ids`.
    package let all: [Erasure]

    package init(_ erasures: [Erasure], of scope: Scope, mesh: MeshID) {
        (self.scope, self.mesh) = (scope, mesh)
        let sorted: [(key: String, value: Erasure)] =
            Dictionary(erasures.map { ($0.id, $0) }) { first, _ in first }
            .sorted { ($0.value.before, $0.key) > ($1.value.before, $1.key) }
        (ids, all) = (sorted.map(\.key), sorted.map(\.value))
        for erasure in erasures {
            for target in erasure.targets {
                var merged = extents[target] ?? Extent()
                merged.before = max(merged.before, erasure.before)
                merged.cutoffs =
                    merged.cutoffs.isEmpty
                    ? erasure.cutoffs.dots : merged.cutoffs + erasure.cutoffs.dots
                extents[target] = merged
                if let length = target.prefixLength { prefixLengths.insert(length) }
            }
        }
    }

    /// The parts of a file count as versions of the file's key.
    private func matchingExtents(_ storedKey: RecordKey) -> [Extent] {
        let key: RecordKey = FilePart.fileKey(of: storedKey) ?? storedKey
        let bytes = key.utf8
        let prefixes = prefixLengths.filter { $0 <= bytes.count }.map {
            Erasure.Target(prefix: bytes[..<$0], in: scope, mesh: mesh)
        }
        return (prefixes + [Erasure.Target(key: key, in: scope, mesh: mesh)]).compactMap {
            extents[$0]
        }
    }

    package func covers(_ record: Record, at dot: Dot) -> Bool {
        matchingExtents(record.key).contains { extent in
            record.stamp.milliseconds <= extent.before
                || extent.cutoffs.contains {
                    $0.author == dot.author && dot.sequence <= $0.sequence
                }
        }
    }

    /// A commit without its erased records; nil if none of its records is erased.
    package func removing(from commit: Commit) -> Commit? {
        var dropped: [Int: Digest] = [:]
        var survivors: [[UInt8]] = []
        for (sequence, bytes) in zip(commit.sequences, commit.records) {
            let dot = Dot(author: commit.header.author, sequence: sequence)
            if let record = try? Record(decoding: bytes), covers(record, at: dot) {
                dropped[commit.header.offset(of: sequence)] = Record.id(of: bytes, in: mesh)
            } else {
                survivors.append(bytes)
            }
        }
        if dropped.isEmpty { return nil }
        return Commit(
            header: commit.header, signature: commit.signature,
            proof: commit.proof.dropping(dropped), records: survivors)
    }

    /// The time and the dots up to which a key's versions are erased.
    package func bounds(of key: RecordKey) -> (before: UInt64, dots: [Dot]) {
        let all: [Extent] = matchingExtents(key)
        return (all.map(\.before).max() ?? 0, all.flatMap(\.cutoffs))
    }

    /// Returns nil if the key was never erased.
    package func firstSurvivingStamp(of key: RecordKey) -> HybridTime? {
        matchingExtents(key).map(\.before).max().map { HybridTime(($0 + 1) << 16) }
    }
}
