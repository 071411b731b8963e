// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Collects the requests that two servers may both have applied after a client failed over, and
/// loads the data from which the corrections are planned.
///
/// For a value, `VersionRepair` restores newer writes that the duplicate has displaced. For a
/// counter, `DuplicateIncrements` makes the node with the higher ID cancel its copy. Each node
/// lists its recent increments in its own record of the counter, called its *cell*.
///
/// This type does no I/O. The caller loads what `nextQuery` asks for into the workspace, and
/// repeats that until it returns nil.
struct RetryRepair {
    /// An increment that another node has counted, according to a version of its cell.
    struct Claim {
        let increment: Increment
        let node: NodeID
        /// Where that node counts the increment. A cancellation refers to it.
        let witness: Cancellation.Witness

        static func all(
            of cell: CounterCell, by node: NodeID, where isWanted: (Increment) -> Bool
        ) -> [Claim] {
            cell.entries.flatMap { entry in
                (entry.shared + entry.recent).filter { $0.amount != 0 && isWanted($0) }.map {
                    Claim(increment: $0, node: node, witness: .init(entry, of: node))
                }
            }
        }
    }

    /// Increments of a neighbour that cannot be identified, as versions of its cell were skipped.
    struct Gap {
        /// The timestamp of the neighbour's last cell before them.
        let since: HybridTime
        let count: Int
    }

    /// The most queries per transaction. Each query can reveal one more retry that must be loaded.
    private static let roundsMax = 32
    /// Superseded versions of one key that are examined, the newest first.
    private static let supersededMax = 256

    /// The duplicated requests found in this transaction, by the key of their idempotency entry.
    var attempts: [String: RequestTrace] = [:]
    /// Registers and objects for which a duplicate of a write has arrived.
    var keys: Set<KeyName> = []
    var claims: [KeyName: [Claim]] = [:]
    /// The counters that may contain a duplicate increment.
    var counters: Set<KeyName> = []
    var gaps: [Gap] = []

    private var reads = ReadSet()
    private var rounds = 0

    var isIdle: Bool { keys.isEmpty && claims.isEmpty && counters.isEmpty && gaps.isEmpty }

    mutating func nextQuery(_ work: Workspace, _ context: RuleContext) -> ReadSet? {
        let before = size
        if rounds == 0 {
            reads.idempotency = Set(attempts.keys)
            // `unverifiedCount` needs the oldest superseded record that this node retains.
            if !gaps.isEmpty { reads.oldest[UndoShare(ownOf: context.node)] = 1 }
        }
        for (name, list) in claims {
            let names = list.map {
                IncrementEntries.ownEntry($0.increment.id, of: name.key, in: name.scope)
            }
            // This node never applied most of these increments, and those need no more reads.
            if names.contains(where: { work.idempotencyEntry($0) != nil }) { counters.insert(name) }
            reads.idempotency.formUnion(names)
        }
        // For the keys that the previous query loaded, read what their versions refer to.
        for name in keys where reads.keys.contains(name) { follow(name, work) }
        for name in counters where reads.keys.contains(name) {
            for claim in currentClaims(to: name, work, context.node) {
                reads.certificates.insert(claim.node)
                reads.idempotency.insert(
                    IncrementEntries.ownEntry(claim.increment.id, of: name.key, in: name.scope))
            }
        }
        // Writing a correction needs the key's versions, this node's logs and the policy.
        for name in keys.union(counters) {
            reads.keys.insert(name)
            reads.families.insert(LogFamilyID(scope: name.scope, node: context.node))
            if let policy = SystemNamespaces.policyKey(of: name.scope.namespace) {
                reads.keys.insert(policy)
            }
        }
        rounds += 1
        return rounds == 1 || (size != before && rounds <= Self.roundsMax) ? reads : nil
    }

    /// The counts and range bounds of `reads`, which are compared to detect that it has grown.
    private var size: [UInt64] {
        let sets = [
            reads.keys.count, reads.idempotency.count, reads.families.count,
            reads.certificates.count,
        ]
        return sets.map { UInt64($0) }
            + reads.undo.values.flatMap { [$0.lowerBound, $0.upperBound] }.sorted()
    }

    /// Extends the query with the attempts of the request that wrote each loaded version. For a
    /// write that was applied twice, it also reads what that write superseded.
    private mutating func follow(_ name: KeyName, _ work: Workspace) {
        for version in versions(of: name, work) {
            let (dot, record) = (version.held.dot, version.held.record)
            if let request = RequestInfo(record.extensions) {
                reads.idempotency.insert(RequestIdentity.attemptsEntry(request.id, in: name.scope))
            }
            for seen in record.context.dots + [dot] {
                reads.families.insert(LogFamilyID(scope: name.scope, node: seen.author.node))
            }
            guard version.isCopy else { continue }
            let log = LogName(scope: name.scope, author: dot.author)
            let range = reads.undo[log] ?? dot.sequence...dot.sequence
            reads.undo[log] =
                min(range.lowerBound, dot.sequence)...max(range.upperBound, dot.sequence)
        }
    }

    /// The stored attempts of a request together with those found in this transaction.
    func trace(_ name: String, _ work: Workspace) -> RequestTrace? {
        guard let stored = work.idempotencyEntry(name)?.trace else { return attempts[name] }
        guard let found = attempts[name], found.fingerprint == stored.fingerprint else {
            return stored
        }
        return stored.merging(found)
    }

    func versions(of name: KeyName, _ work: Workspace) -> [TracedVersion] {
        func traced(_ held: HeldVersion, isLive: Bool) -> TracedVersion {
            let request = RequestInfo(held.record.extensions)
            let attempts = request.flatMap {
                trace(RequestIdentity.attemptsEntry($0.id, in: name.scope), work)
            }
            return TracedVersion(held, isLive: isLive, attempts: attempts)
        }
        let superseded = work.undo.values.joined()
            .filter { $0.held.record.key == name.key && $0.scope == name.scope }.map(\.held)
            .sorted { ($0.record.stamp, $0.dot) > ($1.record.stamp, $1.dot) }
        let all =
            work.live(name).sorted { $0.dot < $1.dot }.map { traced($0, isLive: true) }
            + superseded.prefix(Self.supersededMax).map { traced($0, isLive: false) }
        return all.filter { $0.held.merge == .register || $0.held.merge == .fields }
    }

    /// The increments listed both by this node and by one with a lower ID, which keeps its copy.
    private func currentClaims(to name: KeyName, _ work: Workspace, _ node: NodeID) -> [Claim] {
        let live = work.live(name).sorted { $0.dot < $1.dot }
        let own = Set(
            live.filter { $0.dot.author.node == node }.compactMap(\.cell).flatMap(\.entries)
                .flatMap(\.listed))
        return live.filter { $0.dot.author.node < node }.flatMap { version in
            version.cell.map {
                Claim.all(of: $0, by: version.dot.author.node, where: own.contains)
            } ?? []
        }
    }

    /// The uncancelled increments of a counter that both this node and a neighbour have applied.
    func duplicates(
        of name: KeyName, _ work: Workspace, _ context: RuleContext
    ) -> [DuplicateIncrements.Duplicate] {
        let current = currentClaims(to: name, work, context.node).filter {
            context.isNeighbour($0.node, in: work)
        }
        return ((claims[name] ?? []) + current).compactMap { claim in
            generation(counting: claim.increment, of: name, work, context.node).map {
                DuplicateIncrements.Duplicate(
                    claim.increment, in: $0, rival: claim.node, witness: claim.witness)
            }
        }
    }

    /// This node's generation that counts an increment; nil if none does, or it is cancelled.
    private func generation(
        counting increment: Increment, of name: KeyName, _ work: Workspace, _ node: NodeID
    ) -> WriterGeneration? {
        let live = work.live(name)
        let entry = IncrementEntries.ownEntry(increment.id, of: name.key, in: name.scope)
        guard let stored = work.idempotencyEntry(entry) else {
            // Idempotency entries are not replicated and can be lost, so fall back on this node's
            // cells. A cell no longer lists an increment that was cancelled.
            return IncrementEntries.states(of: node, among: live)
                .first { $0.listed.contains(increment) }?.generation
        }
        guard stored.request == IncrementEntries.hash(increment),
            !IncrementEntries.isCancelled(stored), IncrementEntries.isCounted(stored, among: live)
        else { return nil }
        return stored.receipts.first?.dot?.author.generation
    }

    /// Counts the missed increments that neither side can check for duplicates. The neighbour
    /// normally checks them against this node's superseded cells. But the space for superseded
    /// records is limited, and once it is 90% full, older cells may have been evicted.
    func unverifiedCount(_ work: Workspace) -> Int {
        guard let oldest = work.oldest.first, let usage = work.undoUsage[.own] else { return 0 }
        let capacity = UndoClass.own.capacity
        guard usage.rows >= capacity.rows * 9 / 10 || usage.bytes >= capacity.bytes * 9 / 10 else {
            return 0
        }
        return gaps.filter { $0.since < oldest.stamp }.reduce(0) { $0 + $1.count }
    }
}
