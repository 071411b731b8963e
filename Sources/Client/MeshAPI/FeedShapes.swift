// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// How far a consumer has read the feed. Any server that holds the same scopes can resume from it.
///
/// Names and values are opaque ASCII. The progress covers a page only when it is stored after, or
/// together with, the effects of that page's events.
public struct FeedProgress: Codable, Equatable, Sendable {
    /// A position in one server's feed. It saves work there and is ignored elsewhere.
    public var cursor: String?
    /// By scope: one entry per log, and one for the scope itself.
    public var scopes: [String: [String: String]]

    /// The default is the progress of a new consumer, which first receives all current records.
    public init(cursor: String? = nil, scopes: [String: [String: String]] = [:]) {
        self.cursor = cursor
        self.scopes = scopes
    }

    /// Adds the progress of a page.
    public mutating func advance(by update: FeedProgressUpdate) {
        cursor = update.cursor
        for (scope, entries) in update.scopes {
            for (name, value) in entries { scopes[scope, default: [:]][name] = value }
            if scopes[scope]?.isEmpty == true { scopes[scope] = nil }
        }
    }
}

/// The entries of a `FeedProgress` that one page changes.
public struct FeedProgressUpdate: Codable, Equatable, Sendable {
    /// Replaces the cursor.
    public var cursor: String
    /// Entries to set, or to remove where the value is null.
    public var scopes: [String: [String: String?]]

    /// Creates an update.
    public init(cursor: String, scopes: [String: [String: String?]] = [:]) {
        self.cursor = cursor
        self.scopes = scopes
    }
}

/// The body of `POST /v1/changes` and `POST /v1/changes/backlog`.
public struct FeedRequest: Codable, Sendable {
    /// Empty for all application namespaces that the client may read.
    public var namespaces: [String]?
    /// Restricts namespaces that have records per site; empty for all sites on the server.
    public var sites: [String]?
    /// Restricts the keys.
    public var prefix: String?
    /// False ends the response with the first page that has caught up. The default is true.
    public var follow: Bool?
    /// What a scope without progress starts with. The default is `snapshot`.
    public var start: Start?
    /// True resets every scope, so that all current records are sent again.
    public var reset: Bool?
    /// True adds an `erasure` event with `erased` for each erasure, including those that happened
    /// while the consumer was disconnected.
    public var erasures: Bool?
    /// With `erasures`, true adds an event with `key` and `erased` for each key that the server
    /// erases while the consumer is connected.
    public var keyed: Bool?
    /// Nil for a new consumer.
    public var progress: FeedProgress?

    /// Where a new consumer starts.
    public enum Start: String, Codable, Sendable {
        /// With all current records.
        case snapshot
        /// With the next change. It has no effect on a request that has progress.
        case now
    }

    /// Creates a request.
    public init(
        namespaces: [String]? = nil, sites: [String]? = nil, prefix: String? = nil,
        follow: Bool? = nil, start: Start? = nil, reset: Bool? = nil, progress: FeedProgress? = nil
    ) {
        self.namespaces = namespaces
        self.sites = sites
        self.prefix = prefix
        self.follow = follow
        self.start = start
        self.reset = reset
        self.progress = progress
    }
}

/// One line of the response to `POST /v1/changes`: up to 500 events and about 1 MiB of values.
///
/// A page without events still advances the progress. An idle feed sends one every 15 seconds.
public struct FeedPage: Codable, Sendable, SnakeCaseKeyed {
    /// In the order in which they have to be applied.
    public var events: [FeedEvent]
    /// What these events add to the consumer's progress.
    public var progress: FeedProgressUpdate
    /// Whether the server had no further event when it read this page.
    public var caughtUp: Bool
    /// The sites that are left out because their shard is unavailable; nil if none is.
    public var missing: [MissingRange]?
    /// By scope, how many log entries this page skips because they expired before they were read.
    /// The counts include keys outside the prefix. It is nil if there are none.
    public var expired: [String: UInt64]?
    /// The scopes in which the consumer may have missed `expiry` or `erasure` events; nil if none.
    public var missedRemovals: [String]?

    enum CodingKeys: String, CodingKey {
        case events, progress, missing, expired
        case missedRemovals = "missed_removals"
        case caughtUp = "caught_up"
    }

    /// Creates a page.
    public init(events: [FeedEvent], progress: FeedProgressUpdate, caughtUp: Bool) {
        self.events = events
        self.progress = progress
        self.caughtUp = caughtUp
    }
}

/// An event of a feed page.
public struct FeedEvent: Codable, Sendable {
    /// What happened.
    public enum Kind: String, Codable, Sendable {
        /// A log has a new entry, or another key has a new state.
        case change
        /// All current records of the scope follow. Another `reset` may replace this one.
        case reset
        /// Ends a reset: a record of the scope that was not sent since the last `reset` is gone.
        case complete
        /// A revocation voided the records of `author` and `life` after `sequence`.
        case retraction
        /// The server no longer stores `key`, because of retention. An archive keeps it.
        case expiry
        /// An operator has erased `key`. An archive has to delete everything that it has of it.
        case erasure
    }

    /// What happened.
    public var type: Kind
    /// 32 hexadecimal digits. A change or retraction has the same id on every server and at every
    /// delivery. The id of a `reset` or `complete` is unique to that reset.
    public var id: String
    /// The scope.
    public var scope: String
    /// The namespace of the scope.
    public var namespace: String
    /// The site of the scope, in a namespace that has records per site.
    public var site: String?
    /// The key of a change. Entries of a log can share a key.
    public var key: String?
    /// Of a change: `log`, `register`, `fields` or `counter`.
    public var merge: String?
    /// Of a change: whether the key has no value now.
    public var deleted: Bool?
    /// The media type of the value.
    public var contentType: String?
    /// The value, if it is UTF-8.
    public var text: String?
    /// The value, if it is not UTF-8.
    public var base64: String?
    /// Of a change: the key's state, for `If-Match`.
    public var etag: String?
    /// The number of concurrent versions beside this one.
    public var siblings: Int?
    /// The server that wrote the shown version, or the revoked server; hexadecimal.
    public var author: String?
    /// The writer generation of `author`, as decimal digits. A reboot begins a new one.
    public var life: String?
    /// The version's number in the log of `author` and `life`, or the last valid number.
    public var sequence: UInt64?
    /// Milliseconds since 1970 on the writer's clock.
    public var writtenMs: UInt64?
    /// The name of the token that wrote this version; nil if it was written without one.
    public var writer: String?
    /// The `Mesh-Origin` of the write, if no other write contributes to this change.
    public var origin: String?
    /// When the key expires by its writer's clock, in RFC 3339; nil if it is permanent.
    public var expires: String?
    /// `expired` if the key was deleted because its time to live had passed.
    public var removal: String?
    /// The receipt numbers of a log entry: one for each server that applied its request.
    public var numbers: [ReceiptNumber]?
    /// What an erasure covers, if the request has set `erasures`.
    public var erased: ErasedRecords?

    enum CodingKeys: String, CodingKey {
        case type, id, scope, namespace, site, key, merge, deleted, text, base64, etag, siblings
        case author, life, sequence, origin, numbers, erased, expires, removal, writer
        case contentType = "content_type"
        case writtenMs = "written_ms"
    }

    /// Creates an event without the optional members.
    public init(type: Kind, id: String, scope: String, namespace: String, site: String? = nil) {
        self.type = type
        self.id = id
        self.scope = scope
        self.namespace = namespace
        self.site = site
    }

    /// The bytes of the value.
    public var body: [UInt8] {
        if let text { return Array(text.utf8) }
        return base64.flatMap { Data(base64Encoded: $0) }.map(Array.init) ?? []
    }
}

/// The response to `POST /v1/changes/backlog`: what a consumer has not read yet.
public struct FeedBacklog: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// An upper bound: it includes superseded records and keys outside the prefix.
    public var events: UInt64
    /// How long ago the oldest of them reached this server; nil if there is none.
    public var oldestMs: UInt64?

    /// Creates a response.
    public init(events: UInt64, oldestMs: UInt64?) {
        self.events = events
        self.oldestMs = oldestMs
    }
}
