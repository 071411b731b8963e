// SPDX-License-Identifier: Apache-2.0

/// Checks a replicated store's guarantees against the history that its clients have observed.
///
/// The oracle knows nothing of the store's version vectors or digests. It records who wrote what
/// and where, what the writer had read, what was acknowledged, what servers have shown (returned to
/// readers) since, and which disks were lost. One write replaces another if its client had read
/// that write, or one that replaces it.
///
/// After convergence, each server must show every acknowledged write that was not replaced, and
/// none that was replaced or rejected. `Exemption` lists the faults that relax these rules. The
/// module has no imports, so it can check any store, and also the logs of real servers.
public struct Oracle: Sendable {
    /// A client's write, numbered in the order of the requests.
    public typealias WriteID = Int
    /// A server's disk.
    public typealias DiskID = Int

    /// A key of a scope.
    public struct Cell: Hashable, Comparable, Sendable {
        /// The namespace and its audience.
        public let scope: String
        /// The key within the scope.
        public let key: String

        /// Creates a cell.
        public init(scope: String, key: String) {
            self.scope = scope
            self.key = key
        }

        /// Orders by scope, then by key.
        public static func < (lhs: Cell, rhs: Cell) -> Bool {
            (lhs.scope, lhs.key) < (rhs.scope, rhs.key)
        }
    }

    /// What a cell holds.
    public enum Kind: Sendable {
        /// A value, which a write that has seen it replaces.
        case register
        /// Append-only entries, which are never replaced.
        case log
    }

    private struct Write {
        let cell: Cell
        let kind: Kind
        let isDeletion: Bool
        /// The writes that its client had read and, transitively, those that they replace.
        var replaces: Set<WriteID>
        let disk: DiskID
        var isAcknowledged = false
        /// A write that a server has shown was applied, even if it was never acknowledged.
        var wasShown = false
        /// The disks that are known to hold this write or one that replaces it.
        var holders: Set<DiskID> = []
        /// The first reason for which it may be missing: every disk that was known to hold it was
        /// lost, or its author's revocation may have cut it off.
        var lossExemption: Exemption?
        /// Whether it must never be shown, because it was refused or lies past a revocation cutoff.
        var isRejected = false
        /// The first reason for which it may be shown although it was replaced. Its successor may
        /// be in a writer generation that a revocation has cut off entirely, on another branch of a
        /// fork, or one of two copies of a retried write.
        var revivalExemption: Exemption?
        /// The branch of a forked log that it belongs to, or nil if the log has not forked.
        var branch: Int?
        /// The other disks that applied it as a retry.
        var retryDisks: Set<DiskID> = []
        /// The disks of the site at which it was applied twice; empty if it was applied once.
        var retrySite: Set<DiskID> = []
        var isForked: Bool { branch != nil }

        mutating func allowLoss(_ reason: Exemption) { lossExemption = lossExemption ?? reason }

        mutating func allowRevival(_ reason: Exemption) {
            revivalExemption = revivalExemption ?? reason
        }
    }

    private var writes: [Write] = []
    private var byCell: [Cell: [WriteID]] = [:]
    /// Cells that a Byzantine server has written. Servers need only agree about them.
    private var byzantineCells: Set<Cell> = []
    private var revoked: Set<DiskID> = []
    private var departed: Set<DiskID> = []
    /// Servers that cannot be relied on to reconcile retries.
    private var impaired: Set<DiskID> = []
    private var forkCounts: [DiskID: Int] = [:]
    /// Cells in which another server replaced a value from a forked log.
    private var ambiguousCells: Set<Cell> = []
    /// For each scope, the number of writes when a holder last discarded superseded versions.
    private var writeCountsAtTrim: [String: Int] = [:]
    private var consumerViews: [String: [Cell: [WriteID]]] = [:]

    /// Creates an oracle with an empty history.
    public init() {}

    /// How many writes were acknowledged.
    public var acknowledgedCount: Int { writes.count(where: \.isAcknowledged) }

    // MARK: Recording

    /// Records a write by a client that has just read the values `saw` from the cell.
    ///
    /// - Returns: The ID that the value must contain, so that later reads can identify it.
    public mutating func write(
        _ cell: Cell, _ kind: Kind, isDeletion: Bool, saw: [WriteID], on disk: DiskID
    ) -> WriteID {
        var replaces: Set<WriteID> = []
        if kind == .register {
            // A write that the server holds but does not show has already been replaced there.
            let held = (byCell[cell] ?? []).filter { writes[$0].holders.contains(disk) }
            for seen in Set(saw).union(held)
            where writes.indices.contains(seen) && writes[seen].kind == .register {
                replaces.insert(seen)
                replaces.formUnion(writes[seen].replaces)
            }
        }
        writes.append(
            Write(
                cell: cell, kind: kind, isDeletion: isDeletion, replaces: replaces, disk: disk,
                branch: forkCounts[disk]))
        if forkCounts[disk] != nil { writes[writes.count - 1].allowRevival(.fork) }
        byCell[cell, default: []].append(writes.count - 1)
        markIfAmbiguous(cell, replaces, disk: disk)
        // A server that is unaware of its revocation still writes, but no peer accepts the result.
        writes[writes.count - 1].isRejected = revoked.contains(disk)
        return writes.count - 1
    }

    /// Records an acknowledgement, which means that the write is on that server's disk.
    ///
    /// No peer accepts a retry that a revoked server applies, so its acknowledgement says nothing
    /// about whether any attempt will survive.
    public mutating func acknowledge(_ id: WriteID, on disk: DiskID? = nil) {
        if let disk, revoked.contains(disk), writes[id].retryDisks.contains(disk) { return }
        writes[id].isAcknowledged = true
        addReplica(id, on: disk ?? writes[id].disk)
    }

    /// Records that another server of `site`, which showed `saw`, applied a retry of the write.
    ///
    /// The write must be shown only once, and whatever replaces one copy replaces both. A value
    /// that it replaced on only one of the two servers may or may not be shown.
    ///
    /// - Parameter batch: The writes of the same request. The server may show the later ones before
    ///   it responds, but it did not hold them when it applied this one.
    public mutating func recordRetry(
        _ id: WriteID, in batch: [WriteID] = [], saw: [WriteID], on disk: DiskID, site: Set<DiskID>
    ) {
        writes[id].retryDisks.insert(disk)
        writes[id].retrySite.formUnion(site)
        // A revocation of the first server does not invalidate this server's copy.
        if !revoked.contains(disk) { writes[id].isRejected = false }
        guard writes[id].kind == .register else { return }
        let held = (byCell[writes[id].cell] ?? []).filter { writes[$0].holders.contains(disk) }
        var replacedHere: Set<WriteID> = []
        for seen in Set(held).subtracting(batch.filter { $0 > id }).union(saw)
        where seen != id && writes.indices.contains(seen) && writes[seen].kind == .register {
            replacedHere.formUnion(writes[seen].replaces.union([seen]))
        }
        replacedHere.remove(id)
        for replaced in replacedHere.symmetricDifference(writes[id].replaces) {
            writes[replaced].allowRevival(.retry)
        }
        writes[id].replaces.formUnion(replacedHere)
    }

    /// Records that a server lost data or has a wrong clock, so its site may not reconcile retries.
    public mutating func markImpaired(_ disk: DiskID) { impaired.insert(disk) }

    /// Records that a server has discarded superseded versions, which it needs in order to
    /// reconcile retries and to undo the writes of a revoked server.
    ///
    /// - Parameter reads: Whether the server holds a scope.
    public mutating func recordTrim(on disk: DiskID, reads: (String) -> Bool) {
        markImpaired(disk)
        for scope in Set(byCell.keys.map(\.scope)) where reads(scope) {
            writeCountsAtTrim[scope] = writes.count
        }
    }

    /// Whether all servers of a site can reconcile retries.
    public func reconcilesRetries(at site: Set<DiskID>) -> Bool {
        site.isDisjoint(with: impaired) && site.isDisjoint(with: revoked)
    }

    /// Records that a write was refused, so that it must never be shown.
    public mutating func refuse(_ id: WriteID) { writes[id].isRejected = true }

    /// Records the values that a server showed for a cell.
    ///
    /// - Parameter isIntact: Whether the disk has never been corrupted. A corrupt disk may show a
    ///   value whose proof of authorship is lost, so it does not count as a replica.
    public mutating func observe(
        _ cell: Cell, shows values: [WriteID], on disk: DiskID, isIntact: Bool = true
    ) {
        for value in values where writes.indices.contains(value) {
            if !revoked.contains(disk) { writes[value].wasShown = true }
            // The writes that this value replaces may never have reached this disk.
            if isIntact { addReplica(value, on: disk) }
        }
    }

    /// Records that a machine resumed from a memory snapshot, at which its disk held `kept`.
    ///
    /// The server reuses sequence numbers, so its log forks. A value that only one of the two
    /// branches replaced may be shown again.
    public mutating func recordFork(_ disks: Set<DiskID>, keeping kept: Set<WriteID>) {
        for id in writes.indices where disks.contains(writes[id].disk) && !kept.contains(id) {
            if writes[id].branch == nil { writes[id].branch = 0 }
            writes[id].allowRevival(.fork)
        }
        for disk in disks { forkCounts[disk, default: 0] += 1 }
        for id in writes.indices {
            markIfAmbiguous(writes[id].cell, writes[id].replaces, disk: writes[id].disk)
        }
    }

    /// If another server replaces a value from a forked log, no replica can determine which branch
    /// its writer had read.
    private mutating func markIfAmbiguous(_ cell: Cell, _ replaced: Set<WriteID>, disk: DiskID) {
        guard forkCounts[disk] == nil, replaced.contains(where: { writes[$0].isForked }) else {
            return
        }
        ambiguousCells.insert(cell)
    }

    /// Records that a client deletes an object while corruption hides one of its fields.
    ///
    /// The deletion may also remove the values of that field that the server once held.
    public mutating func deleteUnseen(_ cell: Cell, among held: Set<WriteID>) {
        for id in byCell[cell] ?? [] where held.contains(id) && !writes[id].isDeletion {
            writes[id].allowLoss(.corruption)
        }
    }

    /// Records that a Byzantine server has written arbitrary values to a cell.
    public mutating func markByzantine(_ cell: Cell) { byzantineCells.insert(cell) }

    /// Whether a Byzantine server has written to a cell.
    public func isByzantine(_ cell: Cell) -> Bool { byzantineCells.contains(cell) }

    /// Records that a disk was wiped or rolled back, and has lost every write except `kept`.
    public mutating func recordLoss(
        _ disk: DiskID, keeping kept: Set<WriteID> = [], because reason: Exemption = .lostDisk
    ) {
        markImpaired(disk)
        for id in writes.indices where writes[id].holders.contains(disk) && !kept.contains(id) {
            writes[id].holders.remove(disk)
            exemptIfLost(id, because: reason)
        }
    }

    /// Records that a server leaves the mesh after handing all its writes over to `target`.
    ///
    /// From now on the target must keep them, and the departed disk does not count as a replica.
    public mutating func recordHandoff(_ disk: DiskID, to target: DiskID) {
        let all = held(on: disk)
        departed.insert(disk)
        recordReplicas(all, on: target)
        for id in all { writes[id].holders.remove(disk) }
    }

    private mutating func addReplica(_ id: WriteID, on disk: DiskID) {
        if !departed.contains(disk) { writes[id].holders.insert(disk) }
    }

    /// A write that only revoked servers hold can never reach another server.
    private mutating func exemptIfLost(_ id: WriteID, because reason: Exemption) {
        if writes[id].holders.isSubset(of: revoked) { writes[id].allowLoss(reason) }
    }

    /// Returns the writes that a disk is known to hold.
    public func held(on disk: DiskID) -> Set<WriteID> {
        Set(writes.indices.filter { writes[$0].holders.contains(disk) })
    }

    /// Records that a disk holds these writes, for example because it is a clone.
    public mutating func recordReplicas(_ held: Set<WriteID>, on disk: DiskID) {
        for id in held { addReplica(id, on: disk) }
    }

    /// Records the revocation of the server that owns `disks`.
    ///
    /// `witness` is the view of the server that supplied the cutoffs. The revoked server's writes
    /// in that view stay valid, and those that the witness certainly lacked must disappear.
    public mutating func revoke(_ disks: Set<DiskID>, witness shown: [Cell: [WriteID]]) {
        revoked.formUnion(disks)
        for id in writes.indices
        where disks.contains(writes[id].disk) || !writes[id].retryDisks.isDisjoint(with: disks) {
            writes[id].allowRevival(.revocation)
            let isShown = shown[writes[id].cell]?.contains(id) ?? false
            if isShown { continue }
            // The witness may have had this write if it shows a successor. A successor that is a
            // tombstone counts too, because reads never show one.
            let isKnown = (byCell[writes[id].cell] ?? []).contains { other in
                writes[other].replaces.contains(id)
                    && (writes[other].isDeletion
                        || shown[writes[id].cell]?.contains(other) ?? false)
            }
            if isKnown || writes[id].isDeletion || !writes[id].retryDisks.isEmpty {
                writes[id].allowLoss(.revocation)
            } else {
                writes[id].isRejected = true
            }
        }
        for id in writes.indices where !writes[id].holders.isDisjoint(with: disks) {
            exemptIfLost(id, because: .revocation)
        }
    }

    /// Records what a change feed consumer read from a cell after an event for it.
    public mutating func recordFeedEvent(_ consumer: String, _ cell: Cell, shows values: [WriteID])
    {
        consumerViews[consumer, default: [:]][cell] = values.sorted()
    }

    /// Replaces a consumer's view with the full listing that it has read after a feed reset.
    public mutating func recordResync(_ consumer: String, _ all: [Cell: [WriteID]]) {
        consumerViews[consumer] = all.mapValues { $0.sorted() }
    }

    // MARK: Checking

    /// Checks what one server shows after convergence.
    ///
    /// - Parameters:
    ///   - shown: The values of every cell, in the server's order.
    ///   - reads: Whether the server holds a scope.
    /// - Returns: The first violation, or nil.
    public func check(_ shown: [Cell: [WriteID]], reads: (String) -> Bool) -> String? {
        for (cell, values) in shown.sorted(by: { $0.key < $1.key }) {
            if byzantineCells.contains(cell) { continue }
            for value in values {
                // After a fork, the author may rewrite a value whose original also survives.
                let isUnique = values.count { $0 == value } == 1
                if !isUnique, !(writes.indices.contains(value) && writes[value].isForked) {
                    return "\(cell) shows \(value) twice"
                }
                guard writes.indices.contains(value), writes[value].cell == cell else {
                    return "\(cell) shows \(value), which nobody wrote there"
                }
                if let reason = reasonToHide(of: value) {
                    return "\(cell) shows \(value), \(reason)"
                }
            }
        }
        for (cell, ids) in byCell.sorted(by: { $0.key < $1.key })
        where reads(cell.scope) && !byzantineCells.contains(cell) {
            let values = Set(shown[cell] ?? [])
            for id in ids where mustShow(id) && !values.contains(id) {
                return "\(cell) lost \(id); it shows \(shown[cell] ?? [])"
            }
        }
        return nil
    }

    private func reasonToHide(of id: WriteID) -> String? {
        let write = writes[id]
        if write.isDeletion { return "which is a deletion" }
        if write.isRejected { return "which was refused, or was cut off with its author" }
        if write.kind == .log || write.revivalExemption != nil { return nil }
        let successors = (byCell[write.cell] ?? []).filter { writes[$0].replaces.contains(id) }
        // A machine that resumes from a snapshot may find the value replaced by a write that it
        // does not remember making, and then rewrites the value.
        if successors.contains(where: { writes[$0].isForked }) { return nil }
        // Only the site that applied a write twice knows that both copies are the same write.
        if !write.retrySite.isEmpty {
            let isLocal = successors.allSatisfy { write.retrySite.contains(writes[$0].disk) }
            guard isLocal, reconcilesRetries(at: write.retrySite) else { return nil }
        }
        let successor = successors.first { isDurable($0) }
        return successor.map { "which \($0) had seen and replaced" }
    }

    /// Whether a write was acknowledged or shown, and no fault can have undone it.
    private func isDurable(_ id: WriteID) -> Bool {
        let write = writes[id]
        return (write.isAcknowledged || write.wasShown) && write.lossExemption == nil
            && !write.isRejected
            && !isAmbiguous(write)
    }

    /// Whether the causal order of a forked write is unknown, because another server or another
    /// branch wrote the same cell.
    private func isAmbiguous(_ write: Write) -> Bool {
        guard let branch = write.branch, write.kind == .register else { return false }
        return ambiguousCells.contains(write.cell)
            || (byCell[write.cell] ?? []).contains {
                writes[$0].branch ?? branch != branch
            }
    }

    private func mustShow(_ id: WriteID) -> Bool {
        guard isDurable(id), !writes[id].isDeletion else { return false }
        if writes[id].kind == .log { return true }
        let writeCountAtTrim: Int = writeCountsAtTrim[writes[id].cell.scope, default: 0]
        return !(byCell[writes[id].cell] ?? []).contains { other in
            let isIrreversible = other < writeCountAtTrim && revoked.contains(writes[other].disk)
            return writes[other].replaces.contains(id)
                && (!writes[other].isRejected || isIrreversible)
        }
    }

    /// The number of acknowledged writes that `check` neither requires nor forbids, or that a
    /// revocation has cut off, by reason.
    public var exemptions: [Exemption: Int] {
        writes.indices.compactMap(exemption).reduce(into: [:]) { $0[$1, default: 0] += 1 }
    }

    private func exemption(of id: WriteID) -> Exemption? {
        let write: Write = writes[id]
        guard write.isAcknowledged else { return nil }
        if byzantineCells.contains(write.cell) { return .byzantine }
        if write.isRejected { return revoked.contains(write.disk) ? .revocation : nil }
        let isDecided: Bool =
            write.isDeletion ? isDurable(id) : mustShow(id) || reasonToHide(of: id) != nil
        if isDecided { return nil }
        if let reason = write.lossExemption { return reason }
        let successors = (byCell[write.cell] ?? []).filter { writes[$0].replaces.contains(id) }
        if isAmbiguous(write) || successors.contains(where: { writes[$0].isForked }) {
            return .fork
        }
        guard successors.contains(where: isDurable) else { return .uncertainSuccessor }
        // Otherwise `reasonToHide` tolerates a replaced write only if two servers applied it.
        return write.revivalExemption ?? .retry
    }

    /// Returns how a feed consumer's view differs from what its server shows, or nil.
    public func check(consumer: String, _ shown: [Cell: [WriteID]]) -> String? {
        let view = consumerViews[consumer] ?? [:]
        for cell in Set(view.keys).union(shown.keys).sorted() {
            let current = (shown[cell] ?? []).sorted()
            if view[cell] ?? [] != current {
                return
                    "the feed of \(consumer) reported \(view[cell] ?? []) of \(cell), which shows \(current)"
            }
        }
        return nil
    }

    /// Returns how two servers differ in the scopes that they share, or nil.
    public static func difference(
        _ first: [Cell: [WriteID]], _ second: [Cell: [WriteID]], shared: (String) -> Bool
    ) -> String? {
        for cell in Set(first.keys).union(second.keys).sorted() where shared(cell.scope) {
            // The order is ignored, because each server lists a log's entries as it received them.
            let (mine, theirs) = (Set(first[cell] ?? []), Set(second[cell] ?? []))
            if mine != theirs {
                return "\(cell) shows \(first[cell] ?? []) here and \(second[cell] ?? []) there"
            }
        }
        return nil
    }
}

extension Oracle.Cell: CustomStringConvertible {
    /// The cell as `'key' in scope`.
    public var description: String { "'\(key)' in \(scope)" }
}
