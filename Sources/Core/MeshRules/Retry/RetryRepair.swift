// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Collects the requests that two servers may both have applied after a client failed over, and
/// loads the data from which `VersionRepair` and `DuplicateIncrements` plan the corrections.
///
/// A *cell* is one node's record of a counter, and lists that node's recent increments. A *family*
/// is all logs of one node in a scope. `undo` holds the versions that later writes have superseded.
struct RetryRepair {
    /// Evidence that a neighbour has counted an increment: its counter cell lists or listed it.
    struct Claim {
        let increment: Increment
        let node: NodeID
        let witness: Cancellation.Witness

        /// One claim for each increment in a cell that passes a filter.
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

    /// Increments of a neighbour that no received cell lists.
    struct Gap {
        /// The timestamp of the neighbour's last cell before them.
        let since: HybridTime
        let count: Int
    }

    /// The most queries per transaction. Each query can reveal one more retry that must be loaded.
    private static let roundsMax = 32
    /// Superseded versions of one key that are examined, the newest first.
    private static let supersededMax = 256

    /// Newly found attempts, by the name under which they are stored.
    var attempts: [String: RequestTrace] = [:]
    /// Registers and objects for which a duplicate of a write has arrived.
    var keys: Set<KeyName> = []
    var claims: [KeyName: [Claim]] = [:]
    /// Counters of which this node may have to cancel an increment.
    var counters: Set<KeyName> = []
    var gaps: [Gap] = []

    private var reads = ReadSet()
    private var rounds = 0

    var isIdle: Bool { keys.isEmpty && claims.isEmpty && counters.isEmpty && gaps.isEmpty }

    /// The next query, given the response to the last; nil when everything is loaded.
    mutating func nextQuery(_ work: Workspace, _ context: RuleContext) -> ReadSet? {
        let before = size
        if rounds == 0 {
            reads.idempotency = Set(attempts.keys)
            if !gaps.isEmpty { reads.oldest[UndoShare(ownOf: context.node)] = 1 }
        }
        for (name, list) in claims {
            let names = list.map {
                IncrementEntries.ownEntry($0.increment.id, of: name.key, in: name.scope)
            }
            // Most claims concern increments that this node never applied, and need no more reads.
            if names.contains(where: { work.idempotencyEntry($0) != nil }) { counters.insert(name) }
            reads.idempotency.formUnion(names)
        }
        for name in keys where reads.keys.contains(name) { follow(name, work) }
        for name in counters where reads.keys.contains(name) {
            for claim in currentClaims(to: name, work, context.node) {
                reads.certificates.insert(claim.node)
                reads.idempotency.insert(
                    IncrementEntries.ownEntry(claim.increment.id, of: name.key, in: name.scope))
            }
        }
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

    /// A measure of `reads`, which changes whenever something is added to them.
    private var size: [UInt64] {
        let sets = [
            reads.keys.count, reads.idempotency.count, reads.families.count,
            reads.certificates.count,
        ]
        return sets.map { UInt64($0) }
            + reads.undo.values.flatMap { [$0.lowerBound, $0.upperBound] }.sorted()
    }

    /// Extends the query with the attempts of the request that wrote each loaded version. For a
    /// write that was applied twice (`isCopy`), it also reads what that write superseded.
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

    /// The claims by nodes with lower IDs to increments that this node's live cells list too.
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

    /// Counts the increments in `gaps` that neither side can check for duplicates. The neighbour
    /// normally checks them against this node's superseded cells, but once the undo history is 90%
    /// full, cells older than its oldest row may have been dropped.
    func unverifiedCount(_ work: Workspace) -> Int {
        guard let oldest = work.oldest.first, let usage = work.undoUsage[.own] else { return 0 }
        let capacity = UndoClass.own.capacity
        guard usage.rows >= capacity.rows * 9 / 10 || usage.bytes >= capacity.bytes * 9 / 10 else {
            return 0
        }
        return gaps.filter { $0.since < oldest.stamp }.reduce(0) { $0 + $1.count }
    }
}
