// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// The identity and trust configuration of the node that runs a `RecordTransaction`.
///
/// That type implements the *rules*: the logic for writing and merging records, which all storage
/// backends share. The rules do no I/O, so this type and `RuleInput` describe their environment.
package struct RuleContext: Sendable {
    package let root: RootDocument
    package let key: SigningKey
    /// The node's certificates, the newest first, with every group that it has belonged to.
    package let certificates: [Certificate]
    /// The signed changes to the membership of groups.
    package let fleet: FleetState
    /// How many of this node's successive logs may form one chain (`RuleLimits.lineageLengthMax`).
    /// The value ranges from 2 to the 64 logs that a commit header can list. Peers need not agree.
    package let lineageLengthMax: Int
    /// Divides the capacity for superseded records, so that a short simulation exceeds it.
    package var undoDivisor: Int = 1
    package var erasures: [Scope: ErasureSet] = [:]
    /// The policies that have dropped a namespace, even if no log holds them any more.
    package var droppedNamespaces: [String: PolicyDocument] = [:]
    /// Records that retention has deleted, and that must not be accepted again. The centre normally
    /// publishes lists of deleted records. The blocklists stand in for lists that have been lost.
    package var purgeBlocklists: [Scope: DotSet] = [:]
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
        self.certificates = certificates.map(fleet.withPastGroups)
        self.fleet = fleet
        self.cipher = cipher
    }

    var mesh: MeshID { root.meshID }
    var node: NodeID { key.publicKey.node }

    func hasLeftGroupOf(_ scope: Scope) -> Bool {
        certificates.first.map { fleet.withdraws(scope, from: $0.ticket) } ?? false
    }
}

/// The clock readings, random values and carried-over state with which a transaction begins.
package struct RuleInput: Sendable {
    /// The current writer generation, which identifies the logs that this node appends to.
    package let generation: WriterGeneration
    /// The generations that this process used earlier. If a peer has an unknown record from one of
    /// these generations, a clone of the machine must have written the record.
    package let earlierGenerations: [WriterGeneration]
    /// A clock jump suggests that the machine was restored from a snapshot (`ClockJumpDetector`).
    package let hasClockJumped: Bool
    /// Whether the change feed's positions, which derive from the clock, are ahead of it now.
    package let isFeedAhead: Bool
    /// A fresh random generation, in case the transaction has to begin one.
    package let spareGeneration: WriterGeneration
    /// A fresh random feed epoch, in case the transaction must invalidate all cursors.
    package let spareEpoch: [UInt8]
    package let lastTimestamp: HybridTime
    package let wallMilliseconds: UInt64
    /// The servers that can hold rights, the amounts that each may subtract from a bounded counter.
    package let rightsDirectory: RightsDirectory
    /// What the database may lack because it is new, restored from a backup or rebuilt.
    package var missingRecords = MissingRecords()
    /// Whether the database is new or restored, and has not caught up with a peer since.
    package var isNewOrRestored: Bool = false
    /// Differs between a database and a copy of it, as far as the backend can tell them apart.
    package var copyID: UInt64 = 0
    /// Whether this is the first transaction since the database was found to be an older copy.
    package var wasRolledBack: Bool = false
    /// The incidents, such as forks, that earlier transactions have found for the operator.
    package var unpublishedFindings: Findings = Findings()
    /// Retried increments that two servers have both counted. This node cancels them once its
    /// database has caught up.
    package var deferredDuplicates: DeferredDuplicates = DeferredDuplicates()
    /// The parts of other servers' logs that are yet to be checked for such duplicate increments.
    package var historyGaps: HistoryGaps = HistoryGaps()
    /// Carried over from the last transaction under the same root document.
    package var cache: RuleCache = RuleCache()

    package init(
        generation: WriterGeneration, earlierGenerations: [WriterGeneration], hasClockJumped: Bool,
        isFeedAhead: Bool, spareGeneration: WriterGeneration,
        spareEpoch: [UInt8],
        lastTimestamp: HybridTime, wallMilliseconds: UInt64, rightsDirectory: RightsDirectory
    ) {
        self.rightsDirectory = rightsDirectory
        self.generation = generation
        self.earlierGenerations = earlierGenerations
        self.hasClockJumped = hasClockJumped
        self.isFeedAhead = isFeedAhead
        self.spareGeneration = spareGeneration
        self.spareEpoch = spareEpoch
        self.lastTimestamp = lastTimestamp
        self.wallMilliseconds = wallMilliseconds
    }
}
