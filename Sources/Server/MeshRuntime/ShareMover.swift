// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Records the handover of a server's *share*: all its rights to decrement bounded counters. A
/// server that stops lends its share to another server of its site, in two *moves*: the giver stops
/// using the share and records the new holder, and that holder then records its acceptance.
/// `RightsHandover` decides the moves. A graceful shutdown waits for them.
final class ShareMover: Sendable {
    /// A shutdown examines this many counters. If there are more, it assumes that it has rights.
    private static let examinedMax: Int = 500
    private static let operation: String = "hand over counter rights"

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scheduler: any RuntimeScheduler
    /// The owners of the shares that are being moved.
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
        let found = try store.rights.countCounters(by: [ownID: ownID], examining: Self.examinedMax)
        return !found.counts.isEmpty || !found.isComplete
    }

    func perform(_ move: ShareMove) {
        guard store.writeRefusal == nil, busy.withLock({ $0.insert(move.next.owner).inserted })
        else { return }
        step(move) { [self] in
            if move.next.isAccepted { return try write(move) }
            store.rights.apply(.surrendered(move.previous))
            // This empty job is a barrier: any write that still used the share commits before it.
            writer.rebalanceRights([]) { [self] result in
                step(move) { [self] in
                    try result.get()
                    try write(move)
                }
            }
        }
    }

    /// Runs blocking work unless the move is outdated. The work must lead to `finish`, or throw.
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
