// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// The identity and trust configuration of the node that runs a transaction.
package struct RuleContext: Sendable {
    package let root: RootDocument
    package let key: SigningKey
    /// The node's certificates, the newest first, with every group that it has belonged to.
    package let certificates: [Certificate]
    /// The signed changes to the membership of groups.
    package let fleet: FleetState
    /// The longest *lineage*: a chain of a node's writer generations, in which each new log lists
    /// its predecessors. It is from 2 to 64, and peers need not agree on it.
    package let lineageLengthMax: Int
    /// The erasures that are in force.
    package var erasures: [Scope: ErasureSet] = [:]
    /// The policies that have dropped a namespace, even if no log holds them any more.
    package var drops: [String: PolicyDocument] = [:]
    /// The records that stay purged although the centre's lists that named them are lost.
    package var barriers: [Scope: DotSet] = [:]
    /// The key under which this node encrypts its records at rest.
    let cipher: StorageCipher?

    package init(
        root: RootDocument, key: SigningKey, certificates: [Certificate], lineageLengthMax: Int,
        fleet: FleetState = FleetState(), cipher: StorageCipher? = nil
    ) {
        precondition(2...CommitHeader.inheritsMax ~= lineageLengthMax, "\(lineageLengthMax) lives")
        self.lineageLengthMax = lineageLengthMax
        self.root = root
        self.key = key
        self.certificates = certificates.map(fleet.cumulative)
        self.fleet = fleet
        self.cipher = cipher
    }

    var mesh: MeshID { root.meshID }
    var node: NodeID { key.publicKey.node }

    /// Whether the node's site was removed from a scope's group.
    func isWithdrawn(_ scope: Scope) -> Bool {
        certificates.first.map { fleet.withdraws(scope, from: $0.ticket) } ?? false
    }
}

/// The clock readings, random values and carried-over state with which a transaction begins.
package struct RuleInput: Sendable {
    /// The current writer generation, which identifies the logs that this node appends to.
    package let generation: WriterGeneration
    /// The generations in which this process wrote before. A clone may have written in them too.
    package let earlierGenerations: [WriterGeneration]
    /// A clock jump suggests that the machine was restored from a snapshot (`ClockJumpDetector`).
    package let hasClockJumped: Bool
    /// Whether positions of the feed are ahead of the clock, which was set back.
    package let isFeedAhead: Bool
    /// A fresh random generation, in case the transaction has to begin one.
    package let spareGeneration: WriterGeneration
    /// A fresh random feed epoch, in case the transaction has to begin one.
    package let spareEpoch: [UInt8]
    /// The last timestamp that was issued.
    package let stamp: HybridTime
    /// Milliseconds since 1970.
    package let wall: UInt64
    /// The servers that can hold rights, the amounts that each may subtract from a bounded counter.
    package let rights: RightsDirectory
    /// What the database may lack.
    package var missing = MissingRecords()
    /// Whether the database is new or restored, and has not caught up with a peer since.
    package var isNewOrRestored: Bool = false
    /// Differs between a database and a copy of it, as far as the backend can tell them apart.
    package var copyID: UInt64 = 0
    /// Whether this is the first transaction on a database that is older than its `StartMark`.
    package var wasRolledBack: Bool = false
    package var findings: Findings = Findings()
    /// Duplicate increments that this node has yet to cancel, as of the last transaction.
    package var deferredClaims: DeferredClaims = DeferredClaims()
    /// Skipped ranges of neighbours' counter logs, as of the last transaction or the store's start.
    package var historyGaps: HistoryGaps = HistoryGaps()
    /// Carried over from the last transaction under the same root document.
    package var cache: RuleCache = RuleCache()

    package init(
        generation: WriterGeneration, earlierGenerations: [WriterGeneration], hasClockJumped: Bool,
        isFeedAhead: Bool, spareGeneration: WriterGeneration,
        spareEpoch: [UInt8],
        stamp: HybridTime, wall: UInt64, rights: RightsDirectory
    ) {
        self.rights = rights
        self.generation = generation
        self.earlierGenerations = earlierGenerations
        self.hasClockJumped = hasClockJumped
        self.isFeedAhead = isFeedAhead
        self.spareGeneration = spareGeneration
        self.spareEpoch = spareEpoch
        self.stamp = stamp
        self.wall = wall
    }
}
