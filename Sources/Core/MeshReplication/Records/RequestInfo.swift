// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A record extension that identifies the client request which wrote the record.
///
/// With it, another server can return the original response to a retry, and a write that two
/// servers applied is shown once. It affects neither validity nor merging, so a server may ignore
/// it. The article `RecordFormat` has the layout.
package struct RequestInfo: Hashable, Sendable {
    package static let tag: UInt8 = 129
    package static let byteCount = 16
    /// The size of the extension, including its tag and length.
    package static let fieldByteCount = 24
    package static let writesMax = 1024

    /// The hash of the idempotency key, which is qualified by the client so that it is unique.
    package let id: [UInt8]
    /// The position of this write among the request's `count` writes.
    package let index: Int
    package let count: Int
    /// Whether the write created the record's key, as far as the writing server knew.
    package let isNew: Bool

    package init(id: [UInt8], index: Int, count: Int, isNew: Bool) {
        self.id = id
        self.index = index
        self.count = count
        self.isNew = isNew
    }

    package static func id(of text: String) -> [UInt8] {
        Array(Blake2b.hash(Array(text.utf8)).array.prefix(byteCount))
    }

    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag] else { return nil }
        do throws(WireError) {
            var reader = WireReader(bytes)
            id = try reader.take(Self.byteCount)
            index = Int(try reader.u16())
            count = Int(try reader.u16())
            isNew = try reader.flag("new")
            guard (1...Self.writesMax).contains(count), index < count else { return nil }
            try reader.finish()
        } catch { return nil }
    }

    package var field: Extensions.Field {
        var writer = WireWriter(reserving: 21)
        writer.append(id)
        writer.u16(UInt16(index))
        writer.u16(UInt16(count))
        writer.flag(isNew)
        return Extensions.Field(tag: Self.tag, bytes: writer.bytes)
    }
}

extension Extensions.Field {
    package static let retried: Extensions.Field = Extensions.Field(tag: 143, bytes: [])
}

extension Record {
    /// Whether its client had sent the request before, so that another server may have applied it.
    package var isRetried: Bool { extensions.fields.contains(.retried) }

    /// Whether other servers need the record to recognise a client's retry.
    package var carriesIdempotencyKeys: Bool {
        extensions[RequestFingerprint.tag] != nil
            || (contentType.isEmpty && (try? CounterCell(decoding: body)) != nil)
    }
}

/// Identifies a write that has an idempotency key, whichever server applied it. Two records of one
/// key with equal values of this type are duplicates.
package struct IdempotentWrite: Hashable, Sendable {
    private let requestID: [UInt8]
    private let index: Int
    private let merge: MergeKind
    private let kind: Record.Kind
    private let part: [UInt8]
    private let contentType: String
    private let body: [UInt8]

    package init?(_ record: Record, _ merge: MergeKind) {
        guard !record.extensions.fields.isEmpty, let request = RequestInfo(record.extensions)
        else { return nil }
        // The attempts of a key-only request may differ in their order and content.
        let isKeyOnly: Bool = record.isKeyOnly
        requestID = request.id
        index = isKeyOnly ? RequestInfo.writesMax : request.index
        self.merge = merge
        kind = isKeyOnly ? .put : record.kind
        part = record.part
        contentType = isKeyOnly ? "" : record.contentType
        body = isKeyOnly ? [] : record.body
    }

    /// Writes everything that distinguishes it from other writes, for hashing.
    package func encode(to writer: inout WireWriter) {
        writer.append(requestID)
        writer.count(index)
        writer.u8(kind.rawValue)
        writer.short(part)
        writer.short(contentType.utf8)
        writer.long(body)
    }
}
