// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// One version of one key. The article `RecordFormat` has the layout.
///
/// A record does not contain its dot (author and sequence number), which follows from its position
/// in a signed commit.
package struct Record: Hashable, Sendable {
    package static let bodyBytesMax = 64 * 1024
    package static let contentTypeBytesMax = 127
    /// The size limit of an encoded record with a full body, context and extensions.
    package static let byteCountMax =
        bodyBytesMax + 50 * Context.entriesMax + Extensions.countMax
        * (Extensions.fieldBytesMax + 3) + 2048
    private static let jsonType: [UInt8] = Array("application/json".utf8)

    package enum Kind: UInt8, Sendable {
        case put = 1
        /// A tombstone.
        case delete = 2
    }

    package let kind: Kind
    /// The writer's hybrid timestamp. Merging uses it only to choose among concurrent versions.
    package let stamp: HybridTime
    package let key: RecordKey
    /// The field name under `MergeKind.fields`, and otherwise empty.
    package let part: [UInt8]
    /// The versions that it supersedes, apart from its author's own earlier ones.
    package let context: Context
    package let contentType: String
    package let body: [UInt8]
    package let extensions: Extensions

    /// The caller must have checked the size limits.
    package init(
        kind: Kind, stamp: HybridTime, key: RecordKey, part: [UInt8] = [], context: Context,
        contentType: String, body: [UInt8], extensions: Extensions = .none
    ) {
        self.kind = kind
        self.stamp = stamp
        self.key = key
        self.part = part
        self.context = context
        self.contentType = contentType
        self.body = body
        self.extensions = extensions
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(
            reserving: 96 + key.utf8.count + part.count + contentType.utf8.count + body.count
                + 48 * context.dots.count)
        writer.u8(kind.rawValue)
        writer.u64(stamp.value)
        writer.medium(key.utf8)
        writer.short(part)
        context.encode(to: &writer)
        writer.short(contentType.utf8)
        writer.long(body)
        extensions.encode(to: &writer)
        return writer.bytes
    }

    /// An upper bound of the encoded size without a part or extensions: 21 bytes of fixed fields,
    /// up to 50 for each of the `context` dots, and the byte counts in the other arguments.
    package static func size(key: Int, contentType: Int, body: Int, context: Int) -> Int {
        21 + key + contentType + body + 50 * context
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard let kind = Kind(rawValue: try reader.u8()) else { throw .invalid("record kind") }
        self.kind = kind
        stamp = HybridTime(try reader.u64())
        let keyBytes = try reader.medium("key", limit: RecordKey.byteCountMax)
        do { key = try RecordKey(validating: keyBytes) } catch { throw .invalid("key") }
        part = try reader.short()
        context = try Context(from: &reader)
        let type = try reader.short()
        guard type.count <= Self.contentTypeBytesMax,
            type.allSatisfy({ (0x20...0x7e).contains($0) })
        else { throw .invalid("content type") }
        // The usual type is too long for an inline string, and a literal needs no allocation.
        contentType =
            type == Self.jsonType ? "application/json" : String(decoding: type, as: UTF8.self)
        body = try reader.long("body", limit: Self.bodyBytesMax)
        if kind == .delete, !body.isEmpty { throw .invalid("body of a deletion") }
        extensions = try Extensions(from: &reader)
        try reader.finish()
    }

    /// The content hash of an encoded record, which does not depend on its author.
    package static func id(of encoded: [UInt8], in mesh: MeshID) -> Digest {
        SigningContext.record.hash(mesh: mesh, body: encoded)
    }
}

/// The distinct authors in the causal contexts of one message, in order of first use.
///
/// On the wire, a context entry has an index into this table instead of the author, which takes
/// about three bytes instead of 45. Records are hashed, signed and stored with their full authors,
/// so that they can be verified without the table.
struct AuthorTable {
    private(set) var authors: [Author] = []
    private var indices: [Author: Int] = [:]
    /// How many of the authors the decoded records have referred to so far.
    private var used = 0

    mutating func index(of author: Author) -> Int {
        if let existing = indices[author] { return existing }
        indices[author] = authors.count
        authors.append(author)
        return authors.count - 1
    }

    func encode(to writer: inout WireWriter) {
        writer.count(authors.count)
        for author in authors { writer.author(author) }
    }

    init() {}

    init(from reader: inout WireReader) throws(WireError) {
        for _ in 0..<(try reader.count("authors", limit: SyncSpecification.authorsMax)) {
            let author = try reader.author()
            guard indices[author] == nil else { throw .invalid("an author twice") }
            _ = index(of: author)
        }
    }

    /// Looks up an author, and checks that authors are first used in table order.
    mutating func author(at position: UInt64) throws(WireError) -> Author {
        guard position <= UInt64(used), position < UInt64(authors.count) else {
            throw .invalid("author of a context")
        }
        let index = Int(position)
        if index == used { used += 1 }
        return authors[index]
    }

    /// Refuses unused authors, so that each message has only one encoding.
    func finish() throws(WireError) {
        guard used == authors.count else { throw .invalid("an author that nothing names") }
    }
}

extension Record {
    /// Replaces the authors in an encoded record's context with table indices.
    static func compacted(_ bytes: [UInt8], _ table: inout AuthorTable) throws(WireError) -> [UInt8]
    {
        var reader = WireReader(bytes)
        let contextOffset = try skipToContext(&reader)
        let count = try reader.count("context", limit: Context.entriesMax)
        if count == 0 { return bytes }
        var writer = WireWriter(reserving: bytes.count)
        writer.append(bytes[..<contextOffset])
        writer.count(count)
        for _ in 0..<count {
            writer.count(table.index(of: try reader.author()))
            writer.varint(try reader.varint())
        }
        writer.append(bytes[reader.offset...])
        return writer.bytes
    }

    /// The inverse of `compacted`. It validates only as far as the context.
    static func expanded(_ bytes: [UInt8], _ table: inout AuthorTable) throws(WireError) -> [UInt8]
    {
        var reader = WireReader(bytes)
        let contextOffset = try skipToContext(&reader)
        let count = try reader.count("context", limit: Context.entriesMax)
        if count == 0 { return bytes }
        var writer = WireWriter(reserving: bytes.count + 40 * count)
        writer.append(bytes[..<contextOffset])
        writer.count(count)
        for _ in 0..<count {
            writer.author(try table.author(at: try reader.varint()))
            writer.varint(try reader.shortSequence())
        }
        writer.append(bytes[reader.offset...])
        return writer.bytes
    }

    private static func skipToContext(_ reader: inout WireReader) throws(WireError) -> Int {
        _ = try reader.u8()
        _ = try reader.u64()
        _ = try reader.medium("key", limit: RecordKey.byteCountMax)
        _ = try reader.short()
        return reader.offset
    }
}
