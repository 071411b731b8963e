// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A short hash of a request's content. It tells a retry from another request that reuses the
/// idempotency key. Layout: the article `RecordFormat`.
package struct RequestFingerprint: Hashable, Sendable {
    package static let tag: UInt8 = 130
    /// The size of the extension, including its tag and length.
    package static let fieldByteCount = 11

    /// The reserved value of a request that its idempotency key alone identifies.
    package static let keyOnly: RequestFingerprint = RequestFingerprint(bits: UInt64.max)

    /// The first eight bytes of the request's hash, little endian.
    package let bits: UInt64

    package init(bits: UInt64) { self.bits = bits }

    package init(of request: Digest) {
        bits = request.array.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// Reads a record's fingerprint; nil if it has none or a malformed one.
    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag], bytes.count == 8 else { return nil }
        var reader = WireReader(bytes)
        guard let bits = try? reader.u64() else { return nil }
        self.bits = bits
    }

    package var field: Extensions.Field {
        var writer = WireWriter(reserving: 8)
        writer.u64(bits)
        return Extensions.Field(tag: Self.tag, bytes: writer.bytes)
    }
}
