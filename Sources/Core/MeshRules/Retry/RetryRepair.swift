// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Collects the requests that two servers may both have applied after a client failed over, and
/// loads the data from which the corrections are planned.
///
/// For a value, `VersionRepair` restores newer writes that the duplicate has displaced. For a
/// counter, `DuplicateIncrements` decides which node cancels its copy. Each node lists its recent
/// increments in its own record of the counter, called its *cell*.
///
/// This type does no I/O. The caller calls `nextQuery` and loads the requested data into the
/// workspace, until `nextQuery` returns nil.
struct RetryRepair {
    /// An increment that another node has counted, according to a version of its cell.
    struct RemoteIncrement {
        let increment: Increment
        let node: NodeID
        /// The entry of that node's cell that includes the increment.
        let otherCopy: Cancellation.KeptCopy

        static func all(
            of cell: CounterCell, by node: NodeID, where isWanted: (Increment) -> Bool
        ) -> [RemoteIncrement] {
            cell.entries.flatMap { entry in
                (entry.pinned + entry.recent).filter { $0.amount != 0 && isWanted($0) }.map {
                    RemoteIncrement(increment: $0, node: node, otherCopy: .init(entry, of: node))
                }
            }
        }
    }

    /// Increments of another server whose IDs are unknown, because no received cell lists them.
    struct MissedIncrements {
        /// The timestamp of the last cell that was received before the missed increments.
        let since: HybridTime
        let count: Int
    }

    /// The most queries per transaction. Each query can reveal one more retry that must be loaded.
    private static let roundsMax = 32
    /// Superseded versions of one key that are examined, the newest first.
    private static let supersededMax = 256

    /// The duplicated requests found in this transaction, by the key of their idempotency entry. An
    /// *attempt* is one server's execution of a request.
    var attempts: [String: RequestAttempts] = [:]
    /// The keys, other than counters, for which a duplicate of a write has arrived.
    var valueKeys: Set<KeyName> = []
    var remoteIncrements: [KeyName: [RemoteIncrement]] = [:]
    /// The counters that may contain a duplicate increment.
    var counters: Set<KeyName> = []
    var missedIncrements: [MissedIncrements] = []

    private var reads = ReadSet()
    private var rounds = 0

    var isEmpty: Bool {
        valueKeys.isEmpty && remoteIncrements.isEmpty && counters.isEmpty
            && missedIncrements.isEmpty
    }

    mutating func nextQuery(_ work: Workspace, _ context: RuleContext) -> ReadSet? {
        let previousExtent = readsExtent
        if rounds == 0 {
            reads.idempotencyEntries = Set(attempts.keys)
            // Read one record for `unverifiedCount`: this node's oldest superseded record.
            if !missedIncrements.isEmpty {
                reads.oldestSuperseded[UndoBucket(ownOf: context.node)] = 1
            }
        }
        for (name, increments) in remoteIncrements {
            let entryKeys = increments.map {
                IncrementEntries.localKey($0.increment.id, of: name.key, in: name.scope)
            }
            // Load the counter only if this node has applied one of the increments too.
            if entryKeys.contains(where: { work.idempotencyEntry($0) != nil }) {
                counters.insert(name)
            }
            reads.idempotencyEntries.formUnion(entryKeys)
        }
        // For the keys that the previous query loaded, read what their versions refer to.
        for name in valueKeys where reads.keys.contains(name) { addVersionReads(name, work) }
        for name in counters where reads.keys.contains(name) {
            for remote in duplicatesAtLowerNodes(of: name, work, context.node) {
                reads.certificates.insert(remote.node)
                reads.idempotencyEntries.insert(
                    IncrementEntries.localKey(remote.increment.id, of: name.key, in: name.scope))
            }
        }
        // Writing a correction needs the key's versions, this node's logs and the policy.
        for name in valueKeys.union(counters) {
            reads.keys.insert(name)
            WriteAdmission.addReads(of: name.scope, at: context.node, to: &reads)
        }
        rounds += 1
        let hasGrown: Bool = readsExtent != previousExtent
        return rounds == 1 || (hasGrown && rounds <= Self.roundsMax) ? reads : nil
    }

    /// The counts and range bounds of `reads`, which are compared to detect that it has grown.
    private var readsExtent: [UInt64] {
        let sets = [
            reads.keys.count, reads.idempotencyEntries.count, reads.logsByNode.count,
            reads.certificates.count,
        ]
        return sets.map { UInt64($0) }
            + reads.supersededByRange.values.flatMap { [$0.lowerBound, $0.upperBound] }.sorted()
    }

    /// For each loaded version, requests the entry that says whether the write was applied twice.
    /// For a known duplicate, also requests the versions that the duplicate superseded.
    private mutating func addVersionReads(_ name: KeyName, _ work: Workspace) {
        for version in versions(of: name, work) {
            let (dot, record) = (version.stored.dot, version.stored.record)
            if let request = RequestInfo(record.extensions) {
                reads.idempotencyEntries.insert(
                    RequestIdentity.duplicateKey(request.id, in: name.scope))
            }
            for seen in record.context.dots + [dot] {
                reads.logsByNode.insert(NodeLogsID(scope: name.scope, node: seen.author.node))
            }
            guard version.isDuplicated else { continue }
            let log = LogName(scope: name.scope, author: dot.author)
            let range = reads.supersededByRange[log] ?? dot.sequence...dot.sequence
            reads.supersededByRange[log] =
                min(range.lowerBound, dot.sequence)...max(range.upperBound, dot.sequence)
        }
    }

    func mergedAttempts(_ entryKey: String, _ work: Workspace) -> RequestAttempts? {
        guard let stored = work.idempotencyEntry(entryKey)?.attempts else {
            return attempts[entryKey]
        }
        guard let new = attempts[entryKey], new.fingerprint == stored.fingerprint else {
            return stored
        }
        return stored.merging(new)
    }

    func versions(of name: KeyName, _ work: Workspace) -> [VersionWithAttempts] {
        func withAttempts(_ stored: RecordVersion, isLive: Bool) -> VersionWithAttempts {
            let request = RequestInfo(stored.record.extensions)
            let attempts = request.flatMap {
                mergedAttempts(RequestIdentity.duplicateKey($0.id, in: name.scope), work)
            }
            return VersionWithAttempts(stored, isLive: isLive, attempts: attempts)
        }
        let superseded = work.supersededByRange.values.joined()
            .filter { $0.version.record.key == name.key && $0.scope == name.scope }.map(\.version)
            .sorted { ($0.record.stamp, $0.dot) > ($1.record.stamp, $1.dot) }
        let live = work.liveVersions(name).sorted { $0.dot < $1.dot }
        let all =
            live.map { withAttempts($0, isLive: true) }
            + superseded.prefix(Self.supersededMax).map { withAttempts($0, isLive: false) }
        return all.filter { $0.stored.merge == .register || $0.stored.merge == .fields }
    }

    /// Returns the increments that both this node and a node with a lower ID list. The node with
    /// the lower ID keeps the increment, so this node has to cancel it.
    private func duplicatesAtLowerNodes(of name: KeyName, _ work: Workspace, _ node: NodeID)
        -> [RemoteIncrement]
    {
        let live = work.liveVersions(name).sorted { $0.dot < $1.dot }
        let listedLocally = Set(
            live.filter { $0.dot.author.node == node }.compactMap(\.cell).flatMap(\.entries)
                .flatMap(\.listed))
        return live.filter { $0.dot.author.node < node }.flatMap { version in
            version.cell.map {
                RemoteIncrement.all(
                    of: $0, by: version.dot.author.node, where: listedLocally.contains)
            } ?? []
        }
    }

    /// The uncancelled increments that this node and a neighbour (a failover peer) both applied,
    /// or that this node applied in two writer generations.
    func duplicates(
        of name: KeyName, _ work: Workspace, _ context: RuleContext
    ) -> [DuplicateIncrements.Duplicate] {
        let stillListed = duplicatesAtLowerNodes(of: name, work, context.node).filter {
            context.isNeighbour($0.node, in: work)
        }
        return ((remoteIncrements[name] ?? []) + stillListed).compactMap { remote in
            let own: Increment = ownCopy(of: remote.increment, in: name, work)
            let local = generation(counting: own, of: name, work, context.node)
            // A peer may merely have returned this node's only copy.
            guard let local, remote.node != context.node || remote.otherCopy.generation != local
            else { return nil }
            return DuplicateIncrements.Duplicate(
                own, in: local, otherNode: remote.node, otherCopy: remote.otherCopy)
        }
    }

    /// This node's attempt of an increment, whose amount may differ if the request is key-only.
    private func ownCopy(of increment: Increment, in name: KeyName, _ work: Workspace) -> Increment
    {
        let key: String = IncrementEntries.localKey(increment.id, of: name.key, in: name.scope)
        let amount: Int64? = work.idempotencyEntry(key).flatMap(IncrementEntries.keyOnlyAmount)
        return Increment(id: increment.id, amount: amount ?? increment.amount)
    }

    /// Which of this node's logs applied an increment. Nil if never applied, lost or cancelled.
    private func generation(
        counting increment: Increment, of name: KeyName, _ work: Workspace, _ node: NodeID
    ) -> WriterGeneration? {
        let live = work.liveVersions(name)
        let entryKey = IncrementEntries.localKey(increment.id, of: name.key, in: name.scope)
        guard let stored = work.idempotencyEntry(entryKey) else {
            // Idempotency entries are not replicated and can be lost, so fall back on this node's
            // cells. A cell no longer lists an increment that was cancelled.
            return IncrementEntries.generationTotals(of: node, among: live)
                .first { $0.listed.contains(increment) }?.generation
        }
        let isKeyOnly: Bool = IncrementEntries.keyOnlyAmount(of: stored) != nil
        guard isKeyOnly || stored.requestHash == IncrementEntries.hash(increment),
            !IncrementEntries.isCancelled(stored), IncrementEntries.isCounted(stored, among: live)
        else { return nil }
        return stored.receipts.first?.dot?.author.generation
    }

    /// Counts the missed increments that neither server can check for duplicates. Normally the
    /// other server does the check, using old versions of this node's cell. This node has limited
    /// space for old versions. Once the space is 90% full, assume that some were evicted, so
    /// that increments from before the oldest retained version can no longer be checked.
    func unverifiedCount(_ work: Workspace, _ context: RuleContext) -> Int {
        guard let oldest = work.oldestSuperseded.first, let usage = work.undoClassUsage[.own] else {
            return 0
        }
        let capacity = UndoClass.own.capacity(dividedBy: context.undoDivisor)
        let isNearlyFull: Bool =
            usage.rows >= capacity.rows * 9 / 10 || usage.bytes >= capacity.bytes * 9 / 10
        guard isNearlyFull else { return 0 }
        return missedIncrements.filter { $0.since < oldest.stamp }.reduce(0) { $0 + $1.count }
    }
}
