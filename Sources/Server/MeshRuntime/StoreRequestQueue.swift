// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Orders the engine's work for the store, so that the disk never holds up the links.
///
/// The work of one link stays in order, so a comparison sees the commits that arrived before it.
/// Links take turns, so a neighbour's commits do not wait behind another's flood. Commits that wait
/// together share a transaction.
///
/// Each link's credit window bounds the queue. Links come and go while a stalled disk blocks it,
/// so fixed limits apply then.
final class StoreRequestQueue: Sendable {
    private enum Work {
        case ingest(LinkID, IngestTicket)
        case request(StoreRequest)
    }

    private struct State {
        var work = FairQueue<LinkID?, Work>()
        var count: Int = 0
        var isBusy: Bool = false
        var isStopped: Bool = false
    }

    private static let batchSize: Int = 64
    /// The pages that one transaction changes should fit into the database's cache.
    private static let transactionBytes: Int = 2 << 20
    /// While the store is suspended, further requests are dropped. Their links then time out.
    private static let suspendedBacklogLimit: Int = 4096

    private let store: Store
    private let scheduler: any RuntimeScheduler
    private let state = Mutex(State())

    init(store: Store, scheduler: any RuntimeScheduler) {
        (self.store, self.scheduler) = (store, scheduler)
    }

    func ingest(_ ticket: IngestTicket, from link: LinkID) {
        guard store.suspension == nil else {
            scheduler.post(.ingested(link, ticket, .unavailable))
            return
        }
        guard enqueue(.ingest(link, ticket), for: link, limit: .max) else { return }
        // The queue was empty, so this only submits the commits to the store's own thread.
        scheduler.runStoreWork(mayBlock: false) { self.run() }
    }

    func add(_ request: StoreRequest) {
        let suspendedLimit: Int = request.isPeriodic ? Self.batchSize : Self.suspendedBacklogLimit
        let limit: Int = store.suspension == nil ? .max : suspendedLimit
        guard enqueue(.request(request), for: request.link, limit: limit) else { return }
        scheduler.runStoreWork(mayBlock: true) { self.run() }
    }

    /// Drops what has not begun. None of it was acknowledged, so peers will send it again.
    func stop() {
        state.withLock { state in
            state.isStopped = true
            state.work.removeAll()
        }
    }

    /// - Returns: whether the queue was idle, so that the caller has to run it.
    private func enqueue(_ work: Work, for link: LinkID?, limit: Int) -> Bool {
        state.withLock { state in
            guard !state.isStopped, state.count < limit else { return false }
            state.work.add(work, for: link)
            state.count += 1
            return !exchange(&state.isBusy, with: true)
        }
    }

    /// Works until the queue is empty or a transaction is in progress.
    private func run() {
        while true {
            let batch: [Work] = state.withLock { state in
                if state.work.isEmpty { state.isBusy = false }
                let batch: [Work] = state.work.take(atMost: Self.batchSize)
                state.count -= batch.count
                return batch
            }
            guard !batch.isEmpty, perform(batch[...]) else { return }
        }
    }

    /// - Returns: false if a transaction has begun, whose completion will perform the rest.
    private func perform(_ batch: ArraySlice<Work>) -> Bool {
        var rest: ArraySlice<Work> = batch
        while case .request(let request)? = rest.first {
            rest.removeFirst()
            guard let response = StoreRequestHandler(store: store).respond(to: request) else {
                continue
            }
            scheduler.post(response)
        }
        if rest.isEmpty { return true }
        var tickets: [(link: LinkID, ticket: IngestTicket)] = []
        var bytes: Int = 0
        while bytes < Self.transactionBytes, case .ingest(let link, let ticket)? = rest.first {
            rest.removeFirst()
            tickets.append((link, ticket))
            for commit in ticket.message.commits {
                bytes += commit.records.reduce(0) { $0 + $1.count }
            }
        }
        ingest(tickets, then: rest)
        return false
    }

    private func ingest(
        _ tickets: [(link: LinkID, ticket: IngestTicket)], then rest: ArraySlice<Work>
    ) {
        store.ingest(tickets.map(\.ticket.received)) { [self] result in
            let outcomes: [IngestOutcome] =
                store.attempt("store a peer's commits", result.get)
                ?? tickets.map { _ in .unavailable }
            for ((link, ticket), outcome) in zip(tickets, outcomes) {
                scheduler.post(.ingested(link, ticket, outcome))
            }
            let isDone: Bool = state.withLock { state in
                let isDone: Bool = state.isStopped || (rest.isEmpty && state.work.isEmpty)
                if isDone { state.isBusy = false }
                return isDone
            }
            if isDone { return }
            // This is the store's own thread, which must not wait for the remaining requests.
            scheduler.runStoreWork(mayBlock: true) { if self.perform(rest) { self.run() } }
        }
    }
}
