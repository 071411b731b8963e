// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
internal import MeshReplication

/// An application's record that was removed because its author was revoked or its log forked.
package struct DiscardedRecord: Sendable {
    package let scope: Scope
    package let version: RecordVersion
    /// When a trusted clock first saw it discarded, in milliseconds since 1970; 0 until then.
    package var discardedAt: UInt64

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.scope(scope)
        writer.author(version.dot.author)
        writer.u64(version.dot.sequence)
        writer.u8(version.merge.rawValue)
        writer.long(version.record.encoded)
        writer.u64(discardedAt)
        return writer.bytes
    }

    package static func decode(page: [UInt8], cipher: StorageCipher?) throws(WireError) -> [Self] {
        guard let bytes = cipher.map({ $0.decrypt(page) }) ?? page else {
            throw .invalid("ciphertext")
        }
        var reader = WireReader(bytes)
        var records: [Self] = []
        while reader.left > 0 {
            let scope: Scope = try reader.scope()
            let dot = try Dot(author: reader.author(), sequence: reader.sequence())
            guard let merge = MergeKind(rawValue: try reader.u8()) else { throw .invalid("merge") }
            let record = try Record(decoding: reader.long("record", limit: bytes.count))
            let version = RecordVersion(dot: dot, id: .zero, record: record, merge: merge)
            records.append(Self(scope: scope, version: version, discardedAt: try reader.u64()))
        }
        return records
    }
}
