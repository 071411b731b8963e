// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// One write that a client requests.
package struct Write: Sendable {
    package var effect: Effect
    package var key: RecordKey
    package var condition: Condition
    /// The time to live of a put or patch, within `Lifetime.validSeconds`.
    package var ttlSeconds: UInt32?
    /// Whether the server issues this deletion itself, because the key's time to live has passed.
    package var isExpiry: Bool = false
    /// Asks for the entry to be numbered consecutively within this series, as for sales receipts.
    package var series: String?
    /// Who gets the rights of an increment, which may then be 0.
    package var move: RightsMove?
    /// Whether it is refused unless the request's `writer` wrote every live value of the key.
    package var needsOwnership: Bool = false

    package enum Effect: Hashable, Sendable {
        case put(contentType: String, body: [UInt8])
        case delete
        /// Adds to a counter. With `hasFloor`, a decrement must not take the counter below zero.
        case increment(Int64, hasFloor: Bool = false)
        /// Applies a JSON merge patch (RFC 7396).
        case patch([UInt8])

        func isSupported(_ merge: MergeKind) -> Bool {
            switch (self, merge) {
            case (.put, .register), (.put, .log), (.put, .fields): true
            case (.delete, .register), (.delete, .fields): true
            case (.increment, .counter), (.patch, .fields): true
            default: false
            }
        }

        /// The plural noun for error messages.
        var name: String {
            switch self {
            case .put: "values"
            case .delete: "deletions"
            case .increment: "increments"
            case .patch: "patches"
            }
        }
    }

    package var kind: Record.Kind {
        if case .delete = effect { .delete } else { .put }
    }

    var isIncrement: Bool { if case .increment = effect { true } else { false } }

    package var contentType: String {
        if case .put(let type, _) = effect { type } else { "" }
    }

    package var body: [UInt8] {
        switch effect {
        case .put(_, let body), .patch(let body): body
        case .delete, .increment: []
        }
    }

    package indirect enum Condition: Hashable, Sendable {
        case none
        /// The key's entity tag is one of these.
        case matches([String])
        case hasValue
        case hasNoValue
        /// The key's entity tag is none of these.
        case differs([String])
        case both(Condition, Condition)

        /// - Parameter etag: The key's entity tag; nil if the key has no record.
        func isMet(by etag: String?, hasValue: Bool) -> Bool {
            switch self {
            case .none: true
            case .matches(let tags): etag.map { tags.contains($0) } ?? false
            case .hasValue: hasValue
            case .hasNoValue: !hasValue
            case .differs(let tags): etag.map { !tags.contains($0) } ?? true
            case .both(let first, let second):
                first.isMet(by: etag, hasValue: hasValue)
                    && second.isMet(by: etag, hasValue: hasValue)
            }
        }
    }

    package init(_ effect: Effect, _ key: RecordKey, condition: Condition = .none) {
        self.effect = effect
        self.key = key
        self.condition = condition
    }

    package init(
        _ kind: Record.Kind, _ key: RecordKey, contentType: String = "", body: [UInt8] = [],
        condition: Condition = .none
    ) {
        self.init(
            kind == .delete ? .delete : .put(contentType: contentType, body: body), key,
            condition: condition)
    }
}

/// A client's writes, which this server applies atomically. They are grouped into one part for each
/// scope (unit of replication).
package struct WriteRequest: Sendable {
    package struct Part: Sendable {
        package var scope: Scope
        package var writes: [Write]
        /// A validation error that the caller has found, which refuses the request. It is ignored
        /// for a retry of applied writes, which must succeed even if the schema has changed since.
        package var validationError: WriteRefusal?
        /// Validates the objects that the patches would produce. Retries are exempt, as above.
        package var validator: PatchResult.Validator?
        /// Lets a refusal name the write of a batch that caused it.
        package var positions: BatchPositions = BatchPositions()

        package init(scope: Scope, writes: [Write]) {
            self.scope = scope
            self.writes = writes
        }
    }

    package var first: Part
    /// Each scope appears in only one part.
    package var others: [Part]
    /// The client's idempotency key (`name`), and a hash of the request's content.
    package var idempotency: (name: String, request: Digest)? {
        didSet { identity = idempotency.map { RequestIdentity($0) } }
    }
    /// `idempotency` in the form that records and the store use.
    private(set) var identity: RequestIdentity?
    /// The connector that sent the request. It is stored in every record, except for counters.
    package var origin: WriteOrigin?
    /// The token that sent the request. It is stored with every value, except for counters.
    package var writer: WriterName?
    /// Whether an earlier attempt got no definite response, and so may still be applied somewhere.
    package var isRetry: Bool = false
    /// If set, the request is refused unless this server still writes as this author. That puts the
    /// records in the same log as earlier ones, as the chunks of a file require.
    package var requiredAuthor: Author?
    package var fencingToken: FencingToken?
    /// Whether to validate without writing. Only writes that were applied before get receipts.
    package var isDryRun: Bool = false
    /// Whether a put needs no record if the register has its value already. See `UnchangedPuts`.
    package var skipsUnchanged: Bool = false
    /// Whether the client has paid for a cost; nil if it need not. It must be a pure function.
    package var isPaid: (@Sendable (WriteCost) -> Bool)?

    package init(
        _ first: Part, _ others: [Part] = [], idempotency: (name: String, request: Digest)? = nil
    ) {
        self.first = first
        self.others = others
        self.idempotency = idempotency
        identity = idempotency.map { RequestIdentity($0) }
    }

    package init(
        scope: Scope, writes: [Write], idempotency: (name: String, request: Digest)? = nil
    ) {
        self.init(Part(scope: scope, writes: writes), idempotency: idempotency)
    }

    /// Lets the idempotency key alone identify the request, whose writes must be complete.
    package mutating func identifyByKeyAlone() {
        let keys: [(scope: Scope, key: RecordKey)] = ([first] + others).flatMap { part in
            part.writes.map { (scope: part.scope, key: $0.key) }
        }
        identity = idempotency.map { RequestIdentity($0, shape: RequestShape(of: keys)) }
    }

    package var scope: Scope { first.scope }

    package var count: Int { others.reduce(first.writes.count) { $0 + $1.writes.count } }

    var parts: [RequestPart] {
        var parts: [RequestPart] = [RequestPart(first, of: self, start: 0)]
        var start: Int = first.writes.count
        for part in others {
            parts.append(RequestPart(part, of: self, start: start))
            start += part.writes.count
        }
        return parts
    }
}
