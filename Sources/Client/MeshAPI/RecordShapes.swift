// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    public import FoundationEssentials
#else
    public import Foundation
#endif

/// A namespace's policy.
public struct NamespaceView: Codable, Sendable {
    /// The namespace.
    public var name: String
    /// `all`, `site` or `group:NAME`.
    public var audience: String
    /// `central`, `site` or `any`.
    public var writers: String
    /// `register`, `log`, `counter` or `fields`.
    public var merge: String
    /// The default durability of writes: `local`, `site:K` or `central`.
    public var ack: String?
    /// A prefix of the ID by which commits refer to the policy.
    public var id: String?
    /// Whether new writes use it. A network partition can leave a namespace with several policies.
    public var current: Bool?
    /// The signed policy in hexadecimal. The format is in the article `PolicyFormat`.
    public var document: String?
    /// How long log entries, idle counters and tombstones are kept, as in `400d`; nil for no limit.
    public var retain: String?
    /// Without `retain`: how long the tombstones of expired keys are kept; nil for no limit.
    public var retainExpired: String?
    /// Whether the namespace was dropped; absent if not.
    public var dropped: Bool?
    /// At a central server: what holds up the removal of records.
    public var obstacle: String?
    /// The estimated daily growth on this server that a retention period would end; nil if none.
    public var unlimitedBytesPerDay: Int?
    /// The other signed policies that no later one replaces, in hexadecimal; nil if there are none.
    public var concurrent: [String]?

    /// Creates a view.
    public init(
        name: String, audience: String, writers: String, merge: String, ack: String? = nil,
        id: String? = nil, current: Bool? = nil, document: String? = nil
    ) {
        self.name = name
        self.audience = audience
        self.writers = writers
        self.merge = merge
        self.ack = ack
        self.id = id
        self.current = current
        self.document = document
    }
}

/// The policies known to a node.
public struct NamespacesView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Sorted by name.
    public var namespaces: [NamespaceView]
    /// Only `meshctl namespace show` sets this: the scopes of its namespace, the largest first.
    public var scopes: [ScopesView.Entry]?
    /// The ranges of sites that `scopes` leaves out; nil if there are none.
    public var missing: [MissingRange]?

    /// Creates a list.
    public init(namespaces: [NamespaceView]) { self.namespaces = namespaces }
}

/// One version of a key.
///
/// A body is in `text` if it is UTF-8, and otherwise in `base64`. Responses repeat JSON in `value`.
public struct RecordView: Codable, Sendable {
    /// The namespace and its audience, such as `orders@site/s1`.
    public var scope: String
    /// The key.
    public var key: String
    /// The media type.
    public var contentType: String
    /// The body, if it is UTF-8.
    public var text: String?
    /// The body, if it is not UTF-8.
    public var base64: String?
    /// The key's state, for `If-Match`.
    public var etag: String
    /// Whether this version deletes the key.
    public var deleted: Bool
    /// The writer's node, hexadecimal.
    public var author: String
    /// The version's sequence number in the writer's log.
    public var sequence: UInt64
    /// Milliseconds since 1970 by the writer's clock.
    public var writtenMs: UInt64
    /// The name of the token that wrote this version; nil if it was written without one.
    public var writer: String?
    /// The number of concurrent versions beside this one.
    public var siblings: Int
    /// True for a log entry that shares its key with another entry.
    public var twin: Bool?
    /// The field that this version sets, if that field has concurrent versions.
    public var field: String?
    /// The position in this node's change feed, for `since`.
    public var cursor: String?
    /// In the feed: identifies the log entry, or the state of the key, on every server.
    public var id: String?
    /// In the feed: the writer generation of `author`, as decimal digits.
    public var life: String?
    /// In the feed: `log`, `register`, `fields` or `counter`.
    public var merge: String?
    /// In the feed: the `Mesh-Origin` of the write, if no other write contributes to the record.
    public var origin: String?
    /// The receipt numbers of a log entry: one for each server that applied its request.
    public var numbers: [ReceiptNumber]?
    /// In the feed: the record whose arrival caused the change, as `AUTHOR/LIFE/SEQUENCE`.
    public var cause: String?
    /// In the feed: `expired` or `erased` if expiry or an operator's erasure removed the key.
    public var removal: String?
    /// When the key expires by its writer's clock, in RFC 3339; nil if it is permanent.
    public var expires: String?
    /// Whether `text` is valid JSON that `write(to:)` should also emit as the member `value`.
    package var isJSON = false

    private enum CodingKeys: String, CodingKey {
        case scope, key, contentType, text, base64, etag, deleted, author, sequence, writtenMs
        case siblings, twin, field, cursor, id, life, merge, origin, numbers, cause, removal,
            expires, writer
    }

    /// Creates a version.
    public init(
        scope: String, key: String, contentType: String, body: [UInt8], etag: String,
        deleted: Bool, author: String, sequence: UInt64, writtenMs: UInt64, siblings: Int,
        twin: Bool? = nil, field: String? = nil, cursor: String?
    ) {
        self.scope = scope
        self.key = key
        self.contentType = contentType
        if let text = String(validating: body, as: UTF8.self) {
            self.text = text
        } else {
            base64 = Data(body).base64EncodedString()
        }
        self.etag = etag
        self.deleted = deleted
        self.author = author
        self.sequence = sequence
        self.writtenMs = writtenMs
        self.siblings = siblings
        self.twin = twin
        self.field = field
        self.cursor = cursor
    }

    /// The body's bytes.
    public var body: Data {
        if let text { return Data(text.utf8) }
        return base64.flatMap { Data(base64Encoded: $0) } ?? Data()
    }
}

/// A line of the change feed.
public enum FeedLine: Decodable, Sendable {
    /// A record has changed.
    case change(RecordView)
    /// All changes so far were sent. The cursor resumes the feed on any server of the site.
    case checkpoint(String)

    private enum Keys: String, CodingKey { case checkpoint }

    /// Decodes a change or a checkpoint.
    public init(from decoder: any Decoder) throws {
        let members = try decoder.container(keyedBy: Keys.self)
        if let cursor = try members.decodeIfPresent(String.self, forKey: .checkpoint) {
            self = .checkpoint(cursor)
        } else {
            self = .change(try RecordView(from: decoder))
        }
    }
}

/// A page of records, in key order.
public struct RecordsView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The records.
    public var records: [RecordView]
    /// The client fills this from the header `Mesh-Warning`.
    public var warnings: [QueryWarning]?
    /// The key to give as `after` for the next page; nil at the end.
    public var next: String?
    /// A change feed cursor. To miss no change, follow the feed from that of the first page.
    public var cursor: String?
    /// The sites whose latest records may be absent; nil if there are none.
    public var stale: StaleSites?

    /// Creates a page.
    public init(records: [RecordView], next: String?, cursor: String? = nil) {
        self.records = records
        self.next = next
        self.cursor = cursor
    }
}

/// A key with conflicting values from concurrent writes.
public struct ConflictView: Codable, Sendable {
    /// The namespace and its audience, such as `orders@site/s1`.
    public var scope: String
    /// The key.
    public var key: String
    /// The key's version. A write with it as `If-Match` resolves exactly this conflict.
    public var etag: String
    /// All values, starting with the one that reads return.
    public var versions: [RecordView]

    /// Creates a conflict.
    public init(scope: String, key: String, etag: String, versions: [RecordView]) {
        self.scope = scope
        self.key = key
        self.etag = etag
        self.versions = versions
    }
}

/// A page of conflicts, sorted by scope and key.
public struct ConflictsView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The conflicts. Even an empty page may be followed by more.
    public var conflicts: [ConflictView]
    /// The ranges of sites that are left out; nil if there are none.
    public var missing: [MissingRange]?
    /// The parameter `after` for the next page; nil on the last.
    public var next: String?
    /// The sites whose latest records may be absent; nil if there are none.
    public var stale: StaleSites?

    /// Creates a list.
    public init(conflicts: [ConflictView]) { self.conflicts = conflicts }
}

/// One write of a batch.
public struct BatchWrite: Codable, Sendable {
    /// `put`, `delete`, `increment` or `patch`.
    public var op: String
    /// The namespace, if it differs from the batch's.
    public var namespace: String?
    /// The key.
    public var key: String
    /// The media type. The default follows from the value's form: JSON, text or bytes.
    public var contentType: String?
    /// The body as JSON, which is the only form that a patch takes.
    public var value: JSONTree?
    /// The body as text.
    public var text: String?
    /// The body as base64.
    public var base64: String?
    /// The amount to add to a counter.
    public var by: Int64?
    /// Set it to 0 to refuse a decrement that would make the counter negative.
    public var floor: Int64?
    /// Who gets the rights of an increment: `central` or `site`.
    public var holder: String?
    /// How many rights an increment of 0 moves to `holder`; nil for all.
    public var rights: Int64?
    /// The ETag that the key must have.
    public var ifMatch: String?
    /// Whether the key must have no value.
    public var ifAbsent: Bool?
    /// How long after a put or patch the key expires, such as `90s`.
    public var ttl: String?
    /// The series from which a put to a log takes its receipt number.
    public var series: String?

    /// Creates a write.
    public init(
        op: String, namespace: String? = nil, key: String, contentType: String? = nil,
        text: String? = nil, base64: String? = nil, by: Int64? = nil, floor: Int64? = nil,
        ifMatch: String? = nil, ifAbsent: Bool? = nil
    ) {
        self.op = op
        self.namespace = namespace
        self.key = key
        self.contentType = contentType
        self.text = text
        self.base64 = base64
        self.by = by
        self.floor = floor
        self.ifMatch = ifMatch
        self.ifAbsent = ifAbsent
    }
}

/// Several writes to one site that are applied atomically.
public struct BatchRequest: Codable, Sendable {
    /// The namespace of the writes that name none.
    public var namespace: String?
    /// The site, if it is not the node's own.
    public var site: String?
    /// The writes.
    public var writes: [BatchWrite]

    /// Creates a batch.
    public init(namespace: String? = nil, site: String? = nil, writes: [BatchWrite]) {
        self.namespace = namespace
        self.site = site
        self.writes = writes
    }
}

/// The result of a write or a batch.
public struct WriteView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The keys' new ETags, in the order of the writes.
    public var etags: [String]
    /// The writes' sequence numbers in this node's log.
    public var sequences: [UInt64]
    /// The values of counters that were written, as this server knew them; null for other writes.
    public var values: [Int64?]?
    /// The receipt number of each write that named a series; null for other writes.
    public var numbers: [ReceiptNumber?]?
    /// The requested durability: `local`, `site:K`, `central` or `delivered`.
    public var ack: String
    /// Whether that durability has been reached.
    public var reached: Bool
    /// The servers that have the data on disk, as `SITE/SERVER`, the responding one first.
    public var durableOn: [String]
    /// The URL to poll for durability; nil if it has been reached.
    public var ask: String?
    /// A probable mistake in the request, such as an unknown site.
    public var warning: String?
    /// The client fills this from the header `Mesh-Warning`.
    public var warnings: [QueryWarning]?
    /// The client fills this from the header `Mesh-Writes` of a batch that skips unchanged puts.
    public var writes: WriteCounts?
    /// True if an earlier attempt had applied the write, which the header `Mesh-Replayed` reports.
    public var replayed: Bool?

    /// Creates a response.
    public init(
        etags: [String], sequences: [UInt64], values: [Int64?]? = nil, ack: String,
        reached: Bool, durableOn: [String], ask: String? = nil
    ) {
        self.etags = etags
        self.sequences = sequences
        self.values = values
        self.ack = ack
        self.reached = reached
        self.durableOn = durableOn
        self.ask = ask
    }
}

/// How durable an earlier write is now.
public struct AcknowledgementView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// The requested durability: `local`, `site:K`, `central` or `delivered`.
    public var ack: String
    /// Whether that durability has been reached.
    public var reached: Bool
    /// The servers that have the data on disk, as `SITE/SERVER`, the responding one first.
    public var durableOn: [String]

    /// Creates a response.
    public init(ack: String, reached: Bool, durableOn: [String]) {
        self.ack = ack
        self.reached = reached
        self.durableOn = durableOn
    }
}
