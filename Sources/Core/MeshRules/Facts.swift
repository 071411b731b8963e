// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// A key of a scope.
package struct KeyName: Hashable, Sendable {
    /// Where.
    package let scope: Scope
    /// Which.
    package let key: RecordKey

    /// Names a key.
    package init(scope: Scope, key: RecordKey) {
        self.scope = scope
        self.key = key
    }

    /// Hashes the key alone: a transaction names many keys and few scopes.
    package func hash(into hasher: inout Hasher) { hasher.combine(key) }
}

/// The logs of one node in one scope: one a life.
package struct FamilyName: Hashable, Sendable {
    /// Where.
    package let scope: Scope
    /// Whose.
    package let node: NodeID

    /// Names a family of logs.
    package init(scope: Scope, node: NodeID) {
        self.scope = scope
        self.node = node
    }
}

/// What is known of a node's logs in one scope.
package struct Family: Sendable {
    /// The logs, by life.
    package private(set) var heads: LogHeads
    /// Which of the lives had seen which.
    package private(set) var lives: Lives
    /// Whether no record of the logs has rotted or is doubted because of a fork.
    package private(set) var isWhole: Bool

    /// Describes a family.
    package init(_ heads: [Life: LogHead]) {
        self.heads = LogHeads(heads)
        lives = Lives(heads.mapValues(\.inherits), forks: heads.compactMapValues(\.forksAt))
        isWhole = heads.values.allSatisfy(\.isWhole)
    }

    /// Notes what is known of a log now.
    package mutating func set(_ life: Life, _ head: LogHead) {
        let old: LogHead? = heads[life]
        heads[life] = head
        isWhole = isWhole && head.isWhole
        if old?.inherits ?? [] != head.inherits || old?.forksAt != head.forksAt {
            lives.set(life, inherits: head.inherits, forksAt: head.forksAt)
        }
    }

    /// Replaces the heads of some logs; nil removes a log.
    package mutating func replace(_ changed: [Life: LogHead?]) {
        for (life, head) in changed {
            set(life, head ?? .none)
            if head == nil { heads[life] = nil }
        }
        isWhole = heads.all.values.allSatisfy(\.isWhole)
    }
}

/// A record that is held, live or superseded. It is a class so that a copy costs one retain.
package final class HeldVersion: Sendable {
    /// Its place.
    package let dot: Dot
    /// Its identity: the hash of its bytes, which whoever read it has verified.
    package let id: Digest
    /// What it says.
    package let record: Record
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind
    /// The cell of a counter that it is; nil for what is of no counter.
    package let cell: CounterCell?

    /// Describes a record.
    package init(dot: Dot, id: Digest, record: Record, merge: MergeKind) {
        self.dot = dot
        self.id = id
        self.record = record
        self.merge = merge
        cell = merge == .counter ? CounterCell(record) : nil
    }

    /// The version as the merge rule sees it.
    package var version: Version {
        Version(
            dot: dot, part: record.part, context: record.context, stamp: record.stamp, merge: merge,
            cell: cell)
    }
}

/// A commit that is held, with what is held of its records.
package struct HeldCommit: Sendable {
    /// A record's row.
    package struct Row: Sendable {
        /// The record's identity: as it is stored, or what its bytes hash to where the name beside
        /// them cannot be believed.
        package let id: Digest
        /// Whether nothing supersedes it.
        package let isLive: Bool
        /// Whether the stored name can be believed.
        package let isNamed: Bool
        /// Whether the bytes hash to the name.
        package let isWhole: Bool

        /// Describes a row.
        package init(id: Digest, isLive: Bool, isNamed: Bool = true, isWhole: Bool = true) {
            self.id = id
            self.isLive = isLive
            self.isNamed = isNamed
            self.isWhole = isWhole
        }
    }

    /// What was signed.
    package let header: CommitHeader
    /// The author's signature.
    package let signature: Signature
    /// Which leaves have rows here, live or superseded, and the hashes of the others.
    package let proof: CommitProof
    /// From which a lost identity is found again.
    package let parity: LeafParity
    /// The rows, by sequence; a row that was lost is missing though the proof counts it.
    package let rows: [UInt64: Row]

    /// Describes a commit.
    package init(
        header: CommitHeader, signature: Signature, proof: CommitProof, parity: LeafParity,
        rows: [UInt64: Row]
    ) {
        self.header = header
        self.signature = signature
        self.proof = proof
        self.parity = parity
        self.rows = rows
    }
}

/// What is held of a revoked node's log and did not stand when it was revoked.
package struct Strays: Sendable {
    /// Commits.
    package let commits: [CommitHeader]
    /// The header with which the log ends, if it is none of what stood.
    package let end: CommitHeader?
    /// The headers that are good evidence, where some are not; nil where all are.
    package let evidence: [SignedHeader]?

    /// Names what there is.
    package init(commits: [CommitHeader], end: CommitHeader?, evidence: [SignedHeader]?) {
        self.commits = commits
        self.end = end
        self.evidence = evidence
    }
}

/// The commits beside a place of a log that no commit holds.
package struct CommitGap: Sendable {
    /// The last commit that begins before it; nil if there is none.
    package let before: CommitHeader?
    /// The first one that begins after it; nil if there is none.
    package let after: CommitHeader?

    /// Joins the two.
    package init(before: CommitHeader?, after: CommitHeader?) {
        self.before = before
        self.after = after
    }
}

/// Something stored that no longer is what was written: found as it was read, and part of no fact.
package enum Damage: Hashable, Sendable {
    /// A record that does not match its hash, or is missing though its commit counts it.
    case record(LogName, UInt64)
    /// A row whose place cannot be believed, by the store's own number for it.
    case row(UInt64)
    /// A commit's header, signature or proof, by its place.
    case commit(LogName, ClosedRange<UInt64>)
    /// What is known of the end of a log.
    case head(LogName)

    /// The log that it is of; nil where that is not known.
    package var log: LogName? {
        switch self {
        case .record(let log, _), .commit(let log, _), .head(let log): log
        case .row: nil
        }
    }
}

/// What a transaction must know, asked for as a set, so that any database answers in one trip.
package struct Needs: Sendable {
    /// Live versions of keys.
    package var keys: Set<KeyName> = []
    /// Logs, by scope and node. Those of the nodes that a key's versions name come by themselves.
    package var families: Set<FamilyName> = []
    /// Commits that overlap ranges of a log, with their rows.
    package var commits: [LogName: [ClosedRange<UInt64>]] = [:]
    /// The same commits, without their rows.
    package var proofs: [LogName: [ClosedRange<UInt64>]] = [:]
    /// Records of ranges of a log, live or not, and of the commits asked for that overlap them.
    package var records: [LogName: [ClosedRange<UInt64>]] = [:]
    /// The last commit that is held of each log, and the header with which the log ends.
    package var lastCommits: Set<LogName> = []
    /// The commits beside places of a log.
    package var gaps: [LogName: Set<UInt64>] = [:]
    /// Certificates.
    package var certificates: Set<NodeID> = []
    /// Every log of a node, in whatever scope.
    package var logsOf: Set<NodeID> = []
    /// Logs of which is asked whether they hold no record, live or superseded.
    package var emptyLogs: Set<LogName> = []
    /// What is held of logs of revoked nodes and does not stand.
    package var strays: Set<LogName> = []
    /// Which commits stand of logs, where their nodes were revoked.
    package var inventories: Set<LogName> = []
    /// What records of a log had superseded.
    package var undo: [LogName: ClosedRange<UInt64>] = [:]
    /// What is kept of the superseded records of a node.
    package var kept: Set<FamilyName> = []
    /// How much is kept of each share of superseded records.
    package var undoShares = false
    /// The superseded records that were kept longest, so many of each share.
    package var oldest: [UndoShare: Int] = [:]
    /// Live records that have lost their proof, so many at most. Cells of counters are left out:
    /// their increments would count twice if their server came back with them.
    package var unproven = 0
    /// Answers to earlier requests.
    package var idempotency: Set<String> = []
    /// Values that `Change.mark` has stored.
    package var marks: Set<String> = []
    /// The oldest answer to a request of this server's clients, if older ones were dropped.
    package var oldestAnswer = false
    /// Names of what may have lost its place, of which is asked whether it is known to.
    package var losers: Set<Digest> = []

    /// Nothing.
    package init() {}

    /// The certificates of one node.
    package static func certificates(of node: NodeID) -> Needs {
        var needs = Needs()
        needs.certificates = [node]
        return needs
    }

    /// Whether nothing is asked for.
    package var isEmpty: Bool {
        keys.isEmpty && families.isEmpty && commits.isEmpty && proofs.isEmpty && records.isEmpty
            && lastCommits.isEmpty && gaps.isEmpty && certificates.isEmpty && logsOf.isEmpty
            && strays.isEmpty && inventories.isEmpty && undo.isEmpty && kept.isEmpty && !undoShares
            && oldest.isEmpty && unproven == 0 && emptyLogs.isEmpty
            && idempotency.isEmpty && !oldestAnswer && losers.isEmpty && marks.isEmpty
    }
}

/// The answer to `Needs`: what is not there is absent, what has rotted is only in `damage`.
package struct Facts: Sendable {
    /// Live versions of keys, in any order.
    package var keys: [KeyName: [HeldVersion]] = [:]
    /// Logs.
    package var families: [FamilyName: Family] = [:]
    /// Commits, ascending.
    package var commits: [LogName: [HeldCommit]] = [:]
    /// Records, ascending, with whether they live.
    package var records: [LogName: [(held: HeldVersion, isLive: Bool)]] = [:]
    /// Last commits.
    package var lastCommits: [LogName: HeldCommit] = [:]
    /// The headers with which those logs end.
    package var ends: [LogName: (header: CommitHeader, signature: Signature)] = [:]
    /// What stands beside the places that were asked for.
    package var gaps: [LogName: [CommitGap]] = [:]
    /// Certificates, the newest first.
    package var certificates: [NodeID: [Certificate]] = [:]
    /// Logs of nodes with how far they go.
    package var logsOf: [NodeID: [LogName: UInt64]] = [:]
    /// Those of the logs that were asked for that hold no record.
    package var emptyLogs: Set<LogName> = []
    /// Which commits stand, where all lists of a log are here.
    package var inventories: [LogName: Inventory] = [:]
    /// What is here of revoked nodes and in no list.
    package var strays: [LogName: Strays] = [:]
    /// What is kept of what records of a log had superseded.
    package var undo: [LogName: [KeptVersion]] = [:]
    /// What is kept of the superseded records of a node.
    package var kept: [FamilyName: [KeptVersion]] = [:]
    /// The superseded records that were kept longest, in that order for each share.
    package var oldest: [KeptPlace] = []
    /// Live records that have lost their proof.
    package var unproven: [KeptVersion] = []
    /// How much is kept of each class: always there.
    package var undoUsage: [UndoClass: UndoUsage] = [:]
    /// How much is kept of each share.
    package var undoShares: [UndoShare: UndoUsage] = [:]
    /// Answers to earlier requests, by name.
    package var idempotency: [String: StoredAnswer] = [:]
    /// Values that `Change.mark` has stored.
    package var marks: [String: [UInt8]] = [:]
    /// The oldest answer to a request of this server's clients; nil until one was dropped.
    package var oldestAnswer: StoredAnswer?
    /// Which of these are known, and with which of its records each is kept, by their offsets: at
    /// their author records that were written again (none), elsewhere commits kept for him.
    package var losers: [Digest: Set<Int>] = [:]
    /// Every revocation that is known: always there, asked for or not.
    package var revoked = RevokedLogs()
    /// What was found rotten on the way.
    package var damage: Set<Damage> = []

    /// Nothing is known.
    package init() {}
}

/// What was answered to a request that had a name.
package struct StoredAnswer: Sendable {
    /// What the name of an answer begins with that records of a neighbour tell of.
    package static let neighboursMark = "~"

    /// The hash of the request.
    package let request: Digest
    /// The receipts.
    package let receipts: [Receipt]
    /// Nil for an answer that release 0.1.0 stored, or that records of that release gave.
    package let trace: RequestTrace?

    /// Describes an answer.
    package init(request: Digest, receipts: [Receipt], trace: RequestTrace? = nil) {
        self.trace = trace
        self.request = request
        self.receipts = receipts
    }
}
