// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Writes the records by which a stopping server lends its rights to decrement bounded counters to
/// a neighbour. `RightsHandover` decides on the changes, and a graceful shutdown waits for them.
///
/// A handover takes two `RightsCustody` records. The `giver` stops using the rights and writes an
/// offer, and the new `holder` writes an acceptance. The giver is the rights' `owner`, unless it
/// returns or passes on rights that it has borrowed.
final class HandoverWriter: Sendable {
    /// A shutdown examines this many counters. If there are more, it assumes that it has rights.
    private static let examinedMax: Int = 500
    private static let operation: String = "hand over counter rights"

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scheduler: any RuntimeScheduler
    /// The servers whose rights have a change in progress.
    private let busyOwners: Mutex<Set<NodeID>> = Mutex([])
    private let onReadyToStop: Mutex<(@Sendable () -> Void)?> = Mutex(nil)

    init(writer: StoreWriter, scheduler: any RuntimeScheduler) {
        self.writer = writer
        self.scheduler = scheduler
    }

    func prepareToStop(done: @escaping @Sendable () -> Void) {
        guard store.rights.directory.members.count > 1, mayWrite else { return done() }
        onReadyToStop.withLock { $0 = done }
        scheduler.runStoreWork(mayBlock: true) { [self] in
            let isNeeded: Bool = store.attempt(Self.operation, hasRightsToGive) ?? false
            if !isNeeded || !scheduler.post(.stopping) { continueShutdown() }
        }
    }

    func continueShutdown() { onReadyToStop.withLock { $0.take() }?() }

    private var mayWrite: Bool {
        store.writeRefusal == nil && !store.revoked.contains(store.fleetConfig.certificate)
    }

    private func hasRightsToGive() throws -> Bool {
        guard !store.rights.directory.isCatchingUp else { return false }
        let ownNode: NodeID = store.author.node
        let isInvolved: Bool = store.rights.directory.memberCustodies.contains {
            !$0.isWithOwner && ($0.holder == ownNode || $0.giver == ownNode)
        }
        if isInvolved { return true }
        let ownID: UInt64 = CounterCell.Transfer.shortID(of: ownNode)
        let scan = try store.rights.countCounters(
            groupedBy: [ownID: ownID], examining: Self.examinedMax)
        return !scan.counts.isEmpty || !scan.isComplete
    }

    func perform(_ change: CustodyChange) {
        guard mayWrite, busyOwners.withLock({ $0.insert(change.next.owner).inserted }) else {
            return
        }
        runIfCurrent(change) { [self] in
            if change.next.isAccepted { return try write(change) }
            store.rights.apply(.givingAway(change.previous))
            // This empty job is a barrier: any write that still used the rights commits before it.
            writer.rebalanceRights([]) { [self] result in
                runIfCurrent(change) { [self] in
                    try result.get()
                    try write(change)
                }
            }
        }
    }

    /// Runs blocking work unless the change is outdated. The work must lead to `finish`, or throw.
    private func runIfCurrent(
        _ change: CustodyChange, _ work: @escaping @Sendable () throws -> Void
    ) {
        scheduler.runStoreWork(mayBlock: true) { [self] in
            do {
                guard store.rights.directory.custody(of: change.next.owner) == change.previous,
                    !store.rights.directory.isCatchingUp
                else { return finish(change) }
                try work()
            } catch {
                store.report(operation: Self.operation, error: error)
                finish(change)
            }
        }
    }

    /// Stores a record. An offer states how long the counter logs are at the giver. An acceptance
    /// is checked against those lengths, so that the new holder misses no decrement.
    private func write(_ change: CustodyChange) throws {
        let members: Set<NodeID> = Set(store.rights.directory.members.map(\.node))
        let logLengths: RightsCustody.LogLengths = try store.rights.logLengths(of: members)
        var next: RightsCustody = change.next
        if !next.isAccepted { next.logLengths = logLengths }
        guard next != change.previous, change.isAllowed(given: logLengths, members: members) else {
            return finish(change)
        }
        writer.write(try store.rights.request(recording: next)) { [self] result in
            store.report(result, of: Self.operation)
            finish(change)
        }
    }

    private func finish(_ change: CustodyChange) {
        busyOwners.withLock { _ = $0.remove(change.next.owner) }
    }
}
