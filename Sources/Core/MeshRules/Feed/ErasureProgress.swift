// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication

/// Tracks which of a scope's erasures (an operator's orders to destroy records) a feed consumer has
/// received. Erasures are sent oldest first, so the progress is a count. A checksum shows whether a
/// server's oldest `count` erasures are the ones that the consumer received.
package struct ErasureProgress: Hashable, Sendable {
    /// The name under which the consumer stores this value.
    static let name: String = "erasures"

    private var count: UInt64 = 0
    /// The sum of the received erasures' abbreviated IDs.
    private var checksum: UInt64 = 0

    package init() {}

    package init?(_ text: String) {
        guard let numbers = ProgressText.decode(text, count: 2) else { return nil }
        (count, checksum) = (numbers[0], numbers[1])
    }

    var text: String? { count == 0 ? nil : ProgressText.encode(count, checksum) }

    /// Resets the progress unless the server has applied every erasure that the consumer received.
    /// A server that lacks one can resend the erased records, so the erasure must be resent too.
    ///
    /// - Returns: the erasures to send, the oldest first.
    @discardableResult
    package mutating func reconcile(with applied: ErasureSet?) -> [Erasure] {
        // `ErasureSet` is ordered newest first, so its suffix has the oldest erasures.
        var expected = ErasureProgress()
        for id in applied?.ids.suffix(Int(clamping: count)) ?? [] { expected.add(id) }
        if expected != self { self = ErasureProgress() }
        return Array((applied?.all ?? []).dropLast(Int(count)).reversed())
    }

    package mutating func add(_ id: String) {
        count += 1
        checksum &+= ProgressText.abbreviation(of: Hex.decode(id) ?? [])
    }
}
