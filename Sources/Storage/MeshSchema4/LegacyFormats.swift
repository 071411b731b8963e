// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// The signed header of a schema 4 commit. Its author's generation is the old incarnation number.
struct LegacyHeader {
    let log: LogName
    let first: UInt64
    let count: Int
    let root: Digest

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        log = LogName(scope: try reader.scope(), author: try reader.author())
        first = try reader.sequence()
        count = Int(try reader.u16())
        guard (1...CommitHeader.recordsMax).contains(count) else { throw .invalid("count") }
        _ = try reader.take(32)  // The previous commit.
        root = try reader.bytes32()
    }
}

/// A schema 4 record at its position in the original log.
struct LegacyRecord {
    let dot: Dot
    let kind: Record.Kind
    let stamp: HybridTime
    let key: RecordKey
    let context: [Dot]
    let contentType: String
    var body: [UInt8]

    init(decoding bytes: [UInt8], at dot: Dot) throws {
        var reader = WireReader(bytes)
        guard let kind = Record.Kind(rawValue: try reader.u8()) else {
            throw WireError.invalid("record kind")
        }
        (self.dot, self.kind) = (dot, kind)
        stamp = HybridTime(try reader.u64())
        key = try RecordKey(validating: try reader.medium("key", limit: RecordKey.byteCountMax))
        _ = try reader.short()  // The field name, always empty.
        context = try (0..<reader.u8()).map { _ in
            Dot(author: try reader.author(), sequence: try reader.sequence())
        }
        contentType = String(decoding: try reader.short(), as: UTF8.self)
        body = try reader.long("body", limit: Record.bodyBytesMax)
    }
}

/// A schema 4 revocation with a verified signature.
struct LegacyRevocation {
    let node: NodeID
    let created: UInt64
    let reason: String
    /// The last valid position of each log. Logs that are not listed are discarded.
    private(set) var ends: [Scope: [Dot]] = [:]

    init(decoding bytes: [UInt8], root: RootDocument) throws {
        let name = "revocation"
        let signed = try SignedDocument(decoding: bytes, name: name, limit: Revocation.byteCountMax)
        _ = try signed.verify(
            name, .revocation, by: .revoke, root: root, unknown: .unknownRevokeKey)
        var reader = WireReader(signed.body)
        _ = try reader.u8()  // The version.
        node = try reader.bytes32()
        created = try reader.u64()
        reason = String(decoding: try reader.short(), as: UTF8.self)
        for _ in 0..<(try reader.u16()) {
            let scope = try reader.scope()
            let author = Author(node: node, generation: WriterGeneration(try reader.u64()))
            ends[scope, default: []].append(Dot(author: author, sequence: try reader.sequence()))
        }
    }
}
