// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// Whose rules these are: the node that writes.
package struct RuleContext: Sendable {
    /// What the mesh trusts.
    package let root: RootDocument
    /// The node's key.
    package let key: SigningKey
    /// The node's certificates, the newest first, with every group that it has belonged to.
    package let certificates: [Certificate]
    /// The signed changes of groups.
    package let fleet: FleetState
    /// How many of its lives make one lineage, 2 to 64. Peers need not agree on it.
    package let lineageLives: Int
    /// The erasures that are in force.
    package var erasures: [Scope: ErasureSet] = [:]
    /// The policies that have dropped a namespace, even if no log holds them any more.
    package var drops: [String: PolicyDocument] = [:]
    /// The values that stay purged although their lists are lost.
    package var barriers: [Scope: DotSet] = [:]
    /// The key under which this node encrypts its records at rest.
    let seal: StorageSeal?

    /// Names a node.
    package init(
        root: RootDocument, key: SigningKey, certificates: [Certificate], lineageLives: Int,
        fleet: FleetState = FleetState(), seal: StorageSeal? = nil
    ) {
        precondition(2...CommitHeader.inheritsMax ~= lineageLives, "\(lineageLives) lives")
        self.lineageLives = lineageLives
        self.root = root
        self.key = key
        self.certificates = certificates.map(fleet.cumulative)
        self.fleet = fleet
        self.seal = seal
    }

    var mesh: MeshID { root.meshID }
    var node: NodeID { key.publicKey.node }

    /// Whether the node's site was removed from a scope's group.
    func isWithdrawn(_ scope: Scope) -> Bool {
        certificates.first.map { fleet.withdraws(scope, from: $0.ticket) } ?? false
    }
}

/// What chance and the clock say at the beginning of a transaction.
package struct RuleInput: Sendable {
    /// The life in which this node has written until now.
    package let life: Life
    /// Lives in which this process wrote before it, and another machine may have too.
    package let earlier: [Life]
    /// Whether the clock has skipped, so that the machine may have been put back (`Pulse`).
    package let hasSkipped: Bool
    /// Whether positions of the feed are ahead of the clock, which was set back.
    package let isFeedAhead: Bool
    /// A number that no life has had, and a name that no epoch has had, for the case that new ones
    /// begin.
    package let spareLife: Life
    /// See `spareLife`.
    package let spareEpoch: [UInt8]
    /// The last stamp that was given.
    package let stamp: HybridTime
    /// Milliseconds since 1970.
    package let wall: UInt64
    /// The servers that can hold counter rights.
    package let rights: RightsDirectory
    /// What the database may lack.
    package var missing = MissingRecords()
    /// Whether the database is new or restored, and has not caught up with a peer since.
    package var isNewOrRestored: Bool = false
    /// Differs between a database and a copy of it, as far as the backend can tell them apart.
    package var copyID: UInt64 = 0
    /// Whether this is the first transaction on a database that is behind the machine's start mark.
    package var wasRolledBack: Bool = false
    package var findings: Findings = Findings()
    /// What the last transaction concluded.
    package var deferredClaims: DeferredClaims = DeferredClaims()
    /// What the last transaction concluded, or the store held when it was opened.
    package var historyGaps: HistoryGaps = HistoryGaps()
    /// What the last transaction under the same root document concluded.
    package var cache: RuleCache = RuleCache()

    /// Names what is so.
    package init(
        life: Life, earlier: [Life], hasSkipped: Bool, isFeedAhead: Bool, spareLife: Life,
        spareEpoch: [UInt8],
        stamp: HybridTime, wall: UInt64, rights: RightsDirectory
    ) {
        self.rights = rights
        self.life = life
        self.earlier = earlier
        self.hasSkipped = hasSkipped
        self.isFeedAhead = isFeedAhead
        self.spareLife = spareLife
        self.spareEpoch = spareEpoch
        self.stamp = stamp
        self.wall = wall
    }
}
