// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
public import MeshAPI
package import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// One version of a key.
public struct MeshRecord: Sendable {
    package let scope: Scope
    private let recordKey: RecordKey
    /// Nil if all versions of the key were removed, as by a revocation.
    private let stored: StoredVersion?
    private let epoch: [UInt8]
    private let stateOrigin: WriteOrigin?
    var position: FeedPosition
    /// In the change feed, the record whose arrival caused the change.
    package var cause: Dot?
    /// In the change feed, `expired` or `erased` if the key was removed for that reason.
    public private(set) var removal: String?
    /// When the key expires by its writer's clock, in RFC 3339; nil if it is permanent.
    public private(set) var expires: String?

    /// Identifies the state of the key, for a conditional write. It is the HTTP API's entity tag.
    public let version: String
    /// The number of concurrent versions beside this one.
    public let siblings: Int
    /// The receipt numbers of a log entry: one for each server that applied its request.
    public private(set) var numbers: [ReceiptNumber] = []
    /// Whether the key of a write-once namespace has several entries.
    package let hasOtherEntries: Bool

    init(_ stored: StoredVersion, of state: KeyState, in scope: Scope, epoch: [UInt8]) {
        (self.scope, recordKey, self.stored) = (scope, state.key, stored)
        (self.epoch, position) = (epoch, stored.position)
        (version, siblings) = (state.etag, state.versions.count - 1)
        stateOrigin = state.origin
        numbers = state.numbers(of: stored).map { ReceiptNumber($0) }
        hasOtherEntries = state.versions.count > 1 && state.listed.count > 1
        expires = state.lifetime.map { ExpiryDate.text(milliseconds: $0.last.endMilliseconds) }
        if state.hasExpired { removal = Removal.expired.rawValue }
    }

    init(removed change: StoredChange, epoch: [UInt8]) {
        (scope, recordKey, stored, stateOrigin) = (change.scope, change.key, nil, nil)
        (self.epoch, position) = (epoch, change.position)
        (version, siblings, hasOtherEntries) = (EntityTag.of([]), 0, false)
        removal = change.removal?.rawValue
    }

    /// The namespace.
    public var namespace: String { scope.namespace }
    /// The site, in a namespace that has records per site.
    public var site: String? { scope.siteName }
    /// The key.
    public var key: String { recordKey.description }
    /// The value as it was written; empty for a tombstone.
    public var body: [UInt8] { stored?.record.body ?? [] }
    /// The media type that the writer gave.
    public var contentType: String { stored?.record.contentType ?? "" }
    /// The name of the token that wrote this version; nil if it was written without one.
    public var writer: String? { stored?.record.writer }
    /// Whether this version deletes the key.
    public var isDeleted: Bool { stored?.record.kind != .put }

    /// Identifies this log entry, or this state of the key, on every server.
    public var eventID: String {
        if let stored, stored.merge == .log { return EventID.entry(stored, in: scope) }
        return EventID.state(of: recordKey, in: scope, etag: version)
    }

    /// The origin that the writer gave, if no other write contributes to this record.
    public var origin: String? {
        guard let stored, stored.merge == .log else { return stateOrigin?.name }
        return WriteOrigin(stored.record.extensions)?.name
    }

    /// Whether the body is valid JSON of a JSON media type. A peer may have stored anything.
    package var isJSON: Bool {
        ValueSchema.isJSON(contentType) && (try? StrictJSON.check(body)) != nil
    }

    package var merge: String? { stored?.merge.name }
    package var dot: Dot? { stored?.dot }
    /// Milliseconds since 1970 on the writer's clock.
    package var writtenMilliseconds: UInt64 { stored?.record.stamp.milliseconds ?? 0 }
    /// The field that a conflicting version is about.
    package var field: String? {
        guard let part = stored?.record.part, !part.isEmpty else { return nil }
        return String(decoding: part, as: UTF8.self)
    }
    /// The version's position in this node's change feed.
    package var cursor: String { FeedCursor.text(of: position, in: epoch) }

    /// Decodes a JSON value.
    public func decoded<Value: Decodable>(as type: Value.Type) throws(MeshError) -> Value {
        do { return try JSONDecoder().decode(type, from: Data(body)) } catch {
            throw MeshError(
                .badJSON, "the value of '\(key)' cannot be decoded as \(type): \(error)")
        }
    }
}

/// A page of records, in key order.
public struct MeshRecordPage: Sendable {
    /// The records.
    public let records: [MeshRecord]
    /// The key to pass as `after` for the next page; nil after the last page.
    public let next: String?
    /// On the first page only: following the change feed from here misses no later change.
    public let cursor: String?
    /// The number of distinct keys, which is lower than that of records if log entries share a key.
    package let keyCount: Int
}

extension RecordView {
    package init(_ record: MeshRecord) {
        self.init(
            scope: record.scope.description, key: record.key, contentType: record.contentType,
            body: record.body, etag: record.version, deleted: record.isDeleted,
            author: record.dot?.author.node.description ?? "", sequence: record.dot?.sequence ?? 0,
            writtenMs: record.writtenMilliseconds, siblings: record.siblings,
            twin: record.hasOtherEntries ? true : nil, field: record.field, cursor: record.cursor)
        expires = record.expires
        writer = record.writer
        isJSON = record.isJSON
        if !record.numbers.isEmpty { numbers = record.numbers }
    }
}
