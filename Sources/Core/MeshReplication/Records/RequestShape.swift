// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A short hash of the keys that a request writes, in any order. Layout: `RecordFormat`.
///
/// Only a *key-only* request has one: its idempotency key alone identifies it, so its attempts may
/// differ. Attempts with the same shape can be matched key by key.
package struct RequestShape: Hashable, Sendable {
    package static let tag: UInt8 = 142
    /// The size of the extension, including its tag and length.
    package static let fieldByteCount: Int = 11
    private static let byteCount: Int = 8

    package let field: Extensions.Field

    package init(of keys: [(scope: Scope, key: RecordKey)]) {
        let names: [[UInt8]] = keys.map { Array("\($0.scope) ".utf8) + $0.key.utf8 + [0] }
        let sorted: [[UInt8]] = names.sorted { $0.lexicographicallyPrecedes($1) }
        let hash: Digest = Blake2b.hash(Array(sorted.joined()))
        field = Extensions.Field(tag: Self.tag, bytes: Array(hash.array.prefix(Self.byteCount)))
    }

    /// Returns nil if the extension is absent or malformed.
    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag], bytes.count == Self.byteCount else { return nil }
        field = Extensions.Field(tag: Self.tag, bytes: bytes)
    }

    /// The form that an idempotency entry stores.
    package var digest: Digest { Blake2b.hash(field.bytes) }
}

extension Record {
    /// Whether a key-only request wrote it.
    package var isKeyOnly: Bool { RequestShape(extensions) != nil }
}
