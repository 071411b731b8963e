// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshReplication

/// The result of one write, which is returned to the client and stored for its retries.
package struct Receipt: Sendable {
    /// Identifies the new version; nil if the write needed no record.
    package let dot: Dot?
    /// The key's live versions after the write. `compacted` may shorten the list.
    package let live: [Dot]
    /// Whether the key had no record before.
    package let isNew: Bool
    /// Whether an earlier attempt of the request made the write. This is not stored.
    package private(set) var isReplayed: Bool = false
    /// For a replay, the live version that is the write's only record, or supersedes all of them.
    /// This is not stored.
    package internal(set) var evidence: Dot?
    /// For a key-only replay's first write to a scope, the receipts of the attempt that was applied
    /// there. This is not stored.
    package internal(set) var applied: [Receipt] = []
    /// Whether the write has just made its records, and its result rests on no earlier ones. An
    /// object with unchanged fields does rest on them. This is not stored.
    package var isSelfContained: Bool { dot != nil && !isReplayed && !keepsVersions }
    var keepsVersions: Bool = true
    /// Whether the commit had no room for the name of the writer. This is not stored.
    package var lacksWriter: Bool = false
    /// For a counter, its value at this node after the write.
    package let value: Int64?
    /// The consecutive number for a sales receipt, if the write asked for one.
    package var number: SerialNumber?
    private let tag: String?

    /// - Parameter tag: The key's entity tag, which is needed if `live` is incomplete.
    package init(
        dot: Dot?, live: [Dot], isNew: Bool, value: Int64? = nil, tag: String? = nil,
        number: SerialNumber? = nil
    ) {
        self.dot = dot
        self.live = live
        self.isNew = isNew
        self.value = value
        self.tag = tag
        self.number = number
    }

    package var etag: String { tag ?? EntityTag.of(live) }

    /// The versions on which the write's result rests, as far as this receipt lists them.
    package var versionsOfResult: [Dot] {
        (dot.map { [$0] } ?? []) + (dot == nil || (keepsVersions && !isReplayed) ? live : [])
    }

    /// The versions that the write left live in its log; if it made no record, those that it found.
    package var versionsLeft: [Dot] {
        dot.map { last in [last] + live.filter { $0.author == last.author } } ?? live
    }

    var replayed: Receipt {
        var receipt: Receipt = self
        receipt.isReplayed = true
        return receipt
    }

    /// A receipt that relies on `evidence` in place of the write's own records.
    package var relyingOnEvidence: Receipt {
        evidence.map { Receipt(dot: nil, live: [$0], isNew: false).replayed } ?? self
    }

    package var listsAllVersions: Bool { tag == nil || tag == EntityTag.of(live) }

    /// The form that is stored for retries. It shortens `live`, because a JSON object whose fields
    /// merge separately has one live version for each field.
    package var compacted: Receipt {
        guard live.count > Self.liveMax else { return self }
        var last: [Author: Dot] = [:]
        for dot in live { last[dot.author] = max(last[dot.author] ?? dot, dot) }
        return Receipt(
            dot: dot, live: dot == nil ? last.values.sorted() : [], isNew: isNew, value: value,
            tag: etag, number: number)
    }

    private static let liveMax = 4
}

extension Receipt: Hashable {
    /// A receipt equals its compacted form.
    package static func == (one: Receipt, other: Receipt) -> Bool {
        (one.dot, one.etag, one.isNew, one.value, one.number) == (
            other.dot, other.etag, other.isNew, other.value, other.number
        )
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(dot)
        hasher.combine(etag)
    }
}

/// Hashes the dots of a key's live versions, so nodes with the same versions get the same tag.
package enum EntityTag {
    package static func of(_ dots: [Dot]) -> String {
        var writer = WireWriter(reserving: 48 * dots.count)
        for dot in dots.count > 1 ? dots.sorted() : dots {
            writer.author(dot.author)
            writer.u64(dot.sequence)
        }
        return Blake2b.hash(writer.bytes).withUnsafeBytes { Hex.encode($0.prefix(12)) }
    }
}
