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
    /// How durable a write is to be where its app does not say: `local`, `site:K` or `central`.
    public var ack: String?
    /// The first digits of the policy's name in commits.
    public var id: String?
    /// Whether it is the one for new writes; another may have been made on the other side of a cut.
    public var current: Bool?
    /// What an operator has signed, hexadecimal; layout: the article `PolicyFormat`.
    public var document: String?
    /// How long log entries and tombstones are kept, such as `400d`; absent for ever.
    public var retain: String?
    /// Whether the namespace was dropped; absent if not.
    public var dropped: Bool?
    /// At a central server: what holds up the removal of records.
    public var obstacle: String?

    /// Names a policy.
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
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// By name.
    public var namespaces: [NamespaceView]

    /// Fills in the list.
    public init(namespaces: [NamespaceView]) { self.namespaces = namespaces }
}

/// One version of a key.
///
/// A body is in `text` if it is UTF-8, and otherwise in `base64`. Responses repeat JSON in `value`.
public struct RecordView: Codable, Sendable {
    /// The scope.
    public var scope: String
    /// The key.
    public var key: String
    /// The media type.
    public var contentType: String
    /// The body, where it is text.
    public var text: String?
    /// The body, where it is not.
    public var base64: String?
    /// The key's state, for `If-Match`.
    public var etag: String
    /// Whether this version deletes the key.
    public var deleted: Bool
    /// The writer's node, hexadecimal.
    public var author: String
    /// The version's place in the writer's log.
    public var sequence: UInt64
    /// Milliseconds since 1970 by the writer's clock.
    public var writtenMs: UInt64
    /// Other live versions of the key.
    public var siblings: Int
    /// True for an entry of a log under whose key another entry stands.
    public var twin: Bool?
    /// Of which field it is, where others of that field live beside it.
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
    /// In the feed: `expired` or `erased` if that, and no client, has removed the key.
    public var removal: String?
    /// When the key expires by its writer's clock, in RFC 3339; nil if it is permanent.
    public var expires: String?
    /// Has `write(to:)` repeat `text`, which must be valid JSON, as `value`.
    package var isJSON = false

    private enum CodingKeys: String, CodingKey {
        case scope, key, contentType, text, base64, etag, deleted, author, sequence, writtenMs
        case siblings, twin, field, cursor, id, life, merge, origin, numbers, cause, removal,
            expires
    }

    /// Fills in a version.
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
    /// Something changed.
    case change(RecordView)
    /// All changes so far were told; from here to go on, at this server or another of its site.
    case checkpoint(String)

    private enum Keys: String, CodingKey { case checkpoint }

    /// Decodes either.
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
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// The records.
    public var records: [RecordView]
    /// The key to give as `after` for the next page; nil at the end.
    public var next: String?
    /// From where to follow the namespace: of several pages that of the first leaves nothing out.
    public var cursor: String?

    /// Fills in a page.
    public init(records: [RecordView], next: String?, cursor: String? = nil) {
        self.records = records
        self.next = next
        self.cursor = cursor
    }
}

/// A key whose values contradict each other: their writers had not seen each other's.
public struct ConflictView: Codable, Sendable {
    /// The scope.
    public var scope: String
    /// The key.
    public var key: String
    /// The key's state: a write with it as `If-Match` settles the conflict that was seen.
    public var etag: String
    /// All values, the one that is shown first.
    public var versions: [RecordView]

    /// Fills in a conflict.
    public init(scope: String, key: String, etag: String, versions: [RecordView]) {
        self.scope = scope
        self.key = key
        self.etag = etag
        self.versions = versions
    }
}

/// Some conflicts, by scope and key.
public struct ConflictsView: Codable, Sendable {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// The conflicts; there may be more, also where it is empty.
    public var conflicts: [ConflictView]
    /// The ranges of sites that are left out; nil if there are none.
    public var missing: [MissingRange]?
    /// What to give as `after` to look further; nil once all was looked at.
    public var next: String?

    /// Fills in the list.
    public init(conflicts: [ConflictView]) { self.conflicts = conflicts }
}

/// One write of a batch.
public struct BatchWrite: Codable, Sendable {
    /// `put`, `delete`, `increment` or `patch`.
    public var op: String
    /// The namespace, where it is another than that of the batch.
    public var namespace: String?
    /// The key.
    public var key: String
    /// The media type; where none is given, that of how the value is: JSON, text or bytes.
    public var contentType: String?
    /// The body as text.
    public var text: String?
    /// The body as base64.
    public var base64: String?
    /// By how much a counter grows.
    public var by: Int64?
    /// 0 where it is not to fall below that.
    public var floor: Int64?
    /// The state of the key that the writer has seen.
    public var ifMatch: String?
    /// Refuses to replace anything.
    public var ifAbsent: Bool?
    /// How long after a put or patch the key expires, such as `90s`.
    public var ttl: String?
    /// The series from which a put to a log takes its receipt number.
    public var series: String?

    /// Names a write.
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

/// Several writes of one site that stand or fall together.
public struct BatchRequest: Codable, Sendable {
    /// The namespace of the writes that name none.
    public var namespace: String?
    /// The site, where it is not the node's own.
    public var site: String?
    /// The writes.
    public var writes: [BatchWrite]

    /// Names a batch.
    public init(namespace: String? = nil, site: String? = nil, writes: [BatchWrite]) {
        self.namespace = namespace
        self.site = site
        self.writes = writes
    }
}

/// What became of writes.
public struct WriteView: Codable, Sendable {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// The states of the keys, in the order of the writes.
    public var etags: [String]
    /// The versions' places in this node's log.
    public var sequences: [UInt64]
    /// The values of counters that were written, as this server knew them; null for other writes.
    public var values: [Int64?]?
    /// The receipt number of each write that named a series; null for other writes.
    public var numbers: [ReceiptNumber?]?
    /// What was asked for: `local`, `site:K` or `central`.
    public var ack: String
    /// Whether the writes are as durable as that.
    public var reached: Bool
    /// The servers that hold them on their disks, `SITE/SERVER`, the one that answers first.
    public var durableOn: [String]
    /// Where to ask later; nil where that is reached.
    public var ask: String?
    /// A probable mistake in the request, such as an unknown site.
    public var warning: String?

    /// Fills in the answer.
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
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// What was asked for: `local`, `site:K` or `central`.
    public var ack: String
    /// Whether the write is as durable as that.
    public var reached: Bool
    /// The servers that hold it on their disks, `SITE/SERVER`, the one that answers first.
    public var durableOn: [String]

    /// Fills in the answer.
    public init(ack: String, reached: Bool, durableOn: [String]) {
        self.ack = ack
        self.reached = reached
        self.durableOn = durableOn
    }
}
