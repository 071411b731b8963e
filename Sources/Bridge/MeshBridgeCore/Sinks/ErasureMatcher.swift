// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshCrypto

/// Decides which records an erasure covers. An erasure permanently removes the values written
/// before it, and names their keys or key prefixes only by salted hashes.
package struct ErasureMatcher: Sendable {
    private let erased: ErasedRecords
    private let domain: [UInt8]
    private let salt: [UInt8]
    /// The hashes, grouped by the length of the hashed prefix. Nil stands for complete keys.
    private let hashes: [Int?: Set<String>]

    package init(_ erased: ErasedRecords) {
        self.erased = erased
        (domain, salt) = (Hex.decode(erased.domain) ?? [], Hex.decode(erased.salt) ?? [])
        hashes = Dictionary(grouping: erased.targets, by: \.prefix).mapValues {
            Set($0.map(\.hash))
        }
    }

    /// Whether the erasure names this key. Later values of the key are not erased.
    package func matches(_ key: String) -> Bool {
        hashes.contains { length, hashes in
            if let length, !(0...key.utf8.count).contains(length) { return false }
            // The hash input is the domain, the length of `rest` (64-bit little-endian) and `rest`.
            let rest: [UInt8] = salt + key.utf8.prefix(length ?? key.utf8.count)
            let count: [UInt8] = (0..<8).map { UInt8(truncatingIfNeeded: rest.count >> (8 * $0)) }
            return hashes.contains(Hex.encode(Blake2b.hash(domain + count + rest).array))
        }
    }

    /// Whether the key matches and the version precedes the erasure, either by its timestamp or by
    /// one of the erasure's log positions (`places`, in which `life` is the writer generation). A
    /// deletion without a version has no timestamp, and counts as earlier.
    package func covers(
        key: String, writtenMs: UInt64?, author: String?, generation: String?, sequence: UInt64?
    ) -> Bool {
        let isEarlierInLog: Bool = erased.places.contains {
            $0.author == author && $0.life == generation && sequence ?? .max <= $0.sequence
        }
        return (isEarlierInLog || writtenMs ?? 0 <= erased.beforeMs) && matches(key)
    }

    /// - Parameter event: an event of the erasure's scope.
    package func covers(_ event: FeedEvent) -> Bool {
        guard let key = event.key else { return false }
        return covers(
            key: key, writtenMs: event.writtenMs, author: event.author, generation: event.life,
            sequence: event.sequence)
    }
}
