// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshReplication
package import MeshTrust

/// One write of an app.
package struct Write: Sendable {
    /// What it does.
    package var effect: Effect
    /// The key.
    package var key: RecordKey
    /// What must be so of the key for the write to stand.
    package var condition: Condition
    /// The time to live of a put or patch, within `Lifetime.validSeconds`.
    package var ttlSeconds: UInt32?
    /// Whether a deletion is a server's expiry of the key.
    package var isExpiry: Bool = false
    /// The series from which a log entry takes its receipt number.
    package var series: String?

    /// What a write does to its key.
    package enum Effect: Hashable, Sendable {
        /// A value takes the place of what is there.
        case put(contentType: String, body: [UInt8])
        /// What is there goes.
        case delete
        /// A counter grows, or shrinks; with a floor, by no more than is left.
        case increment(Int64, hasFloor: Bool = false)
        /// A JSON object changes as a merge patch says (RFC 7396).
        case patch([UInt8])

        /// Whether a namespace of that kind takes it.
        func isOf(_ merge: MergeKind) -> Bool {
            switch (self, merge) {
            case (.put, .register), (.put, .log), (.put, .fields): true
            case (.delete, .register), (.delete, .fields): true
            case (.increment, .counter), (.patch, .fields): true
            default: false
            }
        }

        /// What it is called in messages.
        var name: String {
            switch self {
            case .put: "values"
            case .delete: "deletions"
            case .increment: "increments"
            case .patch: "patches"
            }
        }
    }

    /// Value or deletion, as the records of it are.
    package var kind: Record.Kind {
        if case .delete = effect { .delete } else { .put }
    }

    /// The media type; empty where the write has none.
    package var contentType: String {
        if case .put(let type, _) = effect { type } else { "" }
    }

    /// The value, or what changes it.
    package var body: [UInt8] {
        switch effect {
        case .put(_, let body), .patch(let body): body
        case .delete, .increment: []
        }
    }

    /// What a writer asks of the key's state.
    package indirect enum Condition: Hashable, Sendable {
        /// Nothing.
        case none
        /// It has one of these states, named by their entity tags.
        case matches([String])
        /// It holds a value.
        case holdsValue
        /// It holds no value.
        case holdsNone
        /// It has none of these states.
        case differs([String])
        /// Both.
        case both(Condition, Condition)

        /// Whether it holds of a state; nil is a key of which nothing is known.
        func holds(of state: String?, holdsValue: Bool) -> Bool {
            switch self {
            case .none: true
            case .matches(let tags): state.map { tags.contains($0) } ?? false
            case .holdsValue: holdsValue
            case .holdsNone: !holdsValue
            case .differs(let tags): state.map { !tags.contains($0) } ?? true
            case .both(let one, let other):
                one.holds(of: state, holdsValue: holdsValue)
                    && other.holds(of: state, holdsValue: holdsValue)
            }
        }
    }

    /// Names a write.
    package init(_ effect: Effect, _ key: RecordKey, condition: Condition = .none) {
        self.effect = effect
        self.key = key
        self.condition = condition
    }

    /// Names a value or a deletion.
    package init(
        _ kind: Record.Kind, _ key: RecordKey, contentType: String = "", body: [UInt8] = [],
        condition: Condition = .none
    ) {
        self.init(
            kind == .delete ? .delete : .put(contentType: contentType, body: body), key,
            condition: condition)
    }
}

/// Writes that stand or fall together, in one scope or in several.
package struct WriteRequest: Sendable {
    /// Writes of one scope.
    package struct Part: Sendable {
        /// Where to.
        package var scope: Scope
        /// What.
        package var writes: [Write]
        /// What whoever asks has found wrong with them. They are refused for it unless they were
        /// taken before: a retry is answered as the first try was, whatever has changed since.
        package var objection: WriteRefusal?
        /// Judges what the patches among them would leave. Retries are exempt, as above.
        package var validator: PatchResult.Validator?
        /// Lets a refusal name the write of a batch that caused it.
        package var positions: BatchPositions = BatchPositions()

        /// Names writes.
        package init(scope: Scope, writes: [Write]) {
            self.scope = scope
            self.writes = writes
        }
    }

    /// The writes of the first scope.
    package var first: Part
    /// Those of other scopes, each once.
    package var others: [Part]
    /// A name under which a retry finds the first answer, with a hash of the request.
    package var idempotency: (name: String, request: Digest)? {
        didSet { naming = idempotency.map(RequestNaming.init) }
    }
    /// The same as records and stores have it.
    private(set) var naming: RequestNaming?
    /// Marks the records, except those of counters.
    package var origin: WriteOrigin?
    /// Whether an earlier attempt got no definite response, and so may still be applied somewhere.
    package var isRetry: Bool = false
    /// The generation that must write the records, so that they follow earlier ones in its log.
    package var author: Author?
    /// Whether the request is only checked. It gets receipts only for what was applied before.
    package var isDryRun: Bool = false

    /// Names a request.
    package init(
        _ first: Part, _ others: [Part] = [], idempotency: (name: String, request: Digest)? = nil
    ) {
        self.first = first
        self.others = others
        self.idempotency = idempotency
        naming = idempotency.map(RequestNaming.init)
    }

    /// Names a request of one scope.
    package init(
        scope: Scope, writes: [Write], idempotency: (name: String, request: Digest)? = nil
    ) {
        self.init(Part(scope: scope, writes: writes), idempotency: idempotency)
    }

    /// Where its first writes go.
    package var scope: Scope { first.scope }

    /// How many writes it has.
    package var count: Int { others.reduce(first.writes.count) { $0 + $1.writes.count } }

    /// Its parts, each with its place in the whole.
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

/// What became of one write.
package struct Receipt: Sendable {
    /// The version's place; nil where there was nothing to delete.
    package let dot: Dot?
    /// The versions of the key that live after it; of many the last of each author.
    package let live: [Dot]
    /// Whether nothing was known of the key before.
    package let isNew: Bool
    /// The value of a counter after it, as far as this node knew; nil for what is none.
    package let value: Int64?
    /// The receipt number, if the write asked for one.
    package var number: SerialNumber?
    private let tag: String?

    /// Describes a write.
    ///
    /// - Parameter tag: the key's state, where not all that lives is named.
    package init(
        dot: Dot?, live: [Dot], isNew: Bool, value: Int64? = nil, tag: String? = nil,
        number: SerialNumber? = nil
    ) {
        self.dot = dot
        self.live = live
        self.isNew = isNew
        self.value = value
        self.tag = tag
        self.number = number
    }

    /// The key's state after the write.
    package var etag: String { tag ?? EntityTag.of(live) }

    /// Whether `etag` can be computed from `live`.
    package var listsAllVersions: Bool { tag == nil || tag == EntityTag.of(live) }

    /// The same, as it is kept for a retry: a key of many fields has many versions.
    package var kept: Receipt {
        guard live.count > Self.liveMax else { return self }
        var last: [Author: Dot] = [:]
        for dot in live { last[dot.author] = max(last[dot.author] ?? dot, dot) }
        return Receipt(
            dot: dot, live: dot == nil ? last.values.sorted() : [], isNew: isNew, value: value,
            tag: etag, number: number)
    }

    private static let liveMax = 4
}

extension Receipt: Hashable {
    /// Two that say the same, however much of the state they name.
    package static func == (one: Receipt, other: Receipt) -> Bool {
        (one.dot, one.etag, one.isNew, one.value, one.number) == (
            other.dot, other.etag, other.isNew, other.value, other.number
        )
    }

    /// By the place and the state.
    package func hash(into hasher: inout Hasher) {
        hasher.combine(dot)
        hasher.combine(etag)
    }
}

/// Names the causal state of a key: equal on two nodes that hold the same versions.
package enum EntityTag {
    /// The tag of a set of live versions.
    package static func of(_ dots: [Dot]) -> String {
        var writer = WireWriter(reserving: 48 * dots.count)
        for dot in dots.count > 1 ? dots.sorted() : dots {
            writer.author(dot.author)
            writer.u64(dot.sequence)
        }
        return Hex.encode(Blake2b.hash(writer.bytes).array.prefix(12))
    }
}

/// Why a write of an app was refused; it left no trace.
package enum WriteRefusal: Error, Hashable, Sendable {
    /// No policy of that namespace is known here.
    case unknownNamespace(String)
    /// The policy does not let this node write there.
    case notGranted(Scope)
    /// This node was revoked: nobody would take what it writes.
    case revoked
    /// The state of the key is not the one that the writer asked for.
    case preconditionFailed(current: String?)
    /// A write-once key is taken.
    case exists(RecordKey)
    /// The idempotency key was used for another request.
    case idempotencyMismatch
    /// The namespace's merge kind does not take such a write.
    case wrongMerge(String)
    /// What was written to a key of fields is no JSON object with names for fields.
    case notFields(String)
    /// An increment without a name: nobody could tell a retry from another.
    case unnamed(RecordKey)
    /// An increment of nothing, or of more than a counter holds.
    case amount(String)
    /// A counter has no room for an increment.
    case counterFull(String)
    /// A counter with a floor has less left than an increment takes, or other servers may take it.
    case floor(FloorShortage)
    /// This server has promised never to apply the request.
    case fenced(RequestFence.Reason)
    case outcomeUnknown(UnknownOutcome)
    /// The generation that the request names has ended.
    case generationEnded
    /// A write of the wrong size, and which limit it breaks.
    case limit(String)
    /// Whoever asked has found something wrong with it: `WriteRequest.Part.objection`.
    case objection(String)
    /// The write with this index in a client's batch was refused.
    indirect case inBatch(Int, WriteRefusal)
}

/// What is in the way of an increment that takes from a counter with a floor.
package struct FloorShortage: Hashable, Sendable {
    /// What this server would have to be given.
    package let lacking: RightsMessage
    /// What is left of the counter, as far as this server knows.
    package let value: Int64
    /// How much of that this server may take.
    package let own: Int64
    /// The other servers that may take some of it, whoever may take most first.
    package let holders: [CounterRights.Holder]
    /// What later writes of the request lack.
    package var further: [RightsSearch.Need] = []
    /// The index of the increment in a client's batch.
    package var batchIndex: Int?
}

extension FloorShortage: CustomStringConvertible {
    /// What is left, and who may take it.
    package var description: String {
        let left = "'\(lacking.key)' has \(value) left"
        return holders.isEmpty
            ? left
            : left
                + "; this server holds the rights to \(own) and could not obtain more from its peers"
    }
}

/// What a transaction is asked to do; several share one.
package enum RecordJob: Sendable {
    /// An app writes.
    case write(WriteRequest)
    /// A peer sent commits.
    case ingest(ReceivedCommits)
    /// A neighbour is to be given rights.
    case transfer(RightsWish)
    /// Gives the servers of the counters' sites their shares of this node's rights.
    case rebalanceRights([KeyName])
    /// Something was found rotten as it was read.
    case damaged(Set<Damage>)
    /// The root document has changed: nodes are no members any more, since who enrolled them was
    /// retired, and revocations that are known count.
    case judgeAnew(retired: Set<NodeID>, revocations: [Revocation])
    /// What is kept of superseded records is to fit its room again.
    case trim
    /// No linked server can prove what has lost its proof here: it is to be written anew, but for
    /// what servers of these sites may know more of, which are away.
    case rewriteUnproven(exceptOf: Set<String>)
    /// A step of retention or of an erasure.
    case purge(PurgeJob)
    /// A refused request must never be applied here.
    case fence(RequestFence)
}

/// What became of a job.
package enum JobAnswer: Sendable {
    /// Of a write.
    case written(Result<[Receipt], WriteRefusal>)
    /// Of a peer's message.
    case ingested(IngestOutcome)
    /// Whether a fence is stored.
    case fenced(Bool)
    /// Of any other.
    case done
}

/// Limits of the rules; each has a counter or an error where it bites.
package enum RuleLimits {
    /// Most writes of one batch.
    package static let batchWrites = 1000
    /// Bytes of records after which a commit takes no more writes of others.
    package static let draftBytes = 96 * 1024
    /// Lives of one lineage. More make first commits longer; fewer make contexts longer.
    package static let lineageLives = CommitHeader.inheritsMax
    /// Records of a log beyond this one are never listed, whatever frontier its author has signed.
    static let purgedSequenceMax: UInt64 = 1 << 30
    /// Lineages of a scope that one life seals; a later life seals the rest.
    static let sealsAtOnce = 16
    /// Commits of one node that lost their place and are kept for it; the oldest goes.
    package static let losers = 4096
    /// Records of this node of which is remembered that they were written again. One that comes
    /// once more after that stands beside what has replaced it since.
    package static let savedLosers = 500_000
}
