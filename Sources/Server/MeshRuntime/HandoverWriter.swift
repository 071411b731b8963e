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
final class ShareMover: Sendable {
    /// A shutdown examines this many counters. If there are more, it assumes that it has rights.
    private static let examinedMax: Int = 500
    private static let operation: String = "hand over counter rights"

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scheduler: any RuntimeScheduler
    /// The servers whose rights have a change in progress.
    private let busy: Mutex<Set<NodeID>> = Mutex([])
    private let waiter: Mutex<(@Sendable () -> Void)?> = Mutex(nil)

    init(writer: StoreWriter, scheduler: any RuntimeScheduler) {
        self.writer = writer
        self.scheduler = scheduler
    }

    func prepareToStop(done: @escaping @Sendable () -> Void) {
        guard store.rights.directory.members.count > 1, store.writeRefusal == nil else {
            return done()
        }
        waiter.withLock { $0 = done }
        scheduler.runStoreWork(mayBlock: true) { [self] in
            let isNeeded: Bool = store.attempt(Self.operation, hasRightsToGive) ?? false
            if !isNeeded || !scheduler.post(.stopping) { resumeStop() }
        }
    }

    func resumeStop() { waiter.withLock { $0.take() }?() }

    private func hasRightsToGive() throws -> Bool {
        guard !store.rights.directory.isCatchingUp else { return false }
        let own: NodeID = store.author.node
        let isInvolved: Bool = store.rights.directory.shares.contains {
            !$0.isWithOwner && ($0.holder == own || $0.giver == own)
        }
        if isInvolved { return true }
        let ownID: UInt64 = CounterCell.Transfer.shortID(of: own)
        // Look for any counter to which this server has rights.
        let found = try store.rights.countCounters(by: [ownID: ownID], examining: Self.examinedMax)
        return !found.counts.isEmpty || !found.isComplete
    }

    func perform(_ move: ShareMove) {
        guard store.writeRefusal == nil, busy.withLock({ $0.insert(move.next.owner).inserted })
        else { return }
        step(move) { [self] in
            if move.next.isAccepted { return try write(move) }
            store.rights.apply(.surrendered(move.previous))
            // This empty job is a barrier: any write that still used the rights commits before it.
            writer.rebalanceRights([]) { [self] result in
                step(move) { [self] in
                    try result.get()
                    try write(move)
                }
            }
        }
    }

    /// Runs blocking work unless the change is outdated. The work must lead to `finish`, or throw.
    private func step(_ move: ShareMove, _ work: @escaping @Sendable () throws -> Void) {
        scheduler.runStoreWork(mayBlock: true) { [self] in
            do {
                guard store.rights.directory.custody(of: move.next.owner) == move.previous,
                    !store.rights.directory.isCatchingUp
                else { return finish(move) }
                try work()
            } catch {
                store.report(operation: Self.operation, error: error)
                finish(move)
            }
        }
    }

    /// Stores a record. An offer states how long the counter logs are at the giver. An acceptance
    /// is checked against those lengths, so that the new holder misses no decrement.
    private func write(_ move: ShareMove) throws {
        let members: Set<NodeID> = Set(store.rights.directory.members.map(\.node))
        let progress: ShareCustody.Progress = try store.rights.progress(of: members)
        var next: ShareCustody = move.next
        if !next.isAccepted { next.progress = progress }
        guard next != move.previous, move.isAllowed(at: progress, members: members) else {
            return finish(move)
        }
        writer.write(try store.rights.request(recording: next)) { [self] result in
            store.report(result, of: Self.operation)
            finish(move)
        }
    }

    private func finish(_ move: ShareMove) { busy.withLock { _ = $0.remove(move.next.owner) } }
}
