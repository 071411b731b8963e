// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRuntime
internal import MeshStore
internal import Synchronization

/// Does what the engine asks of the store, in order for each link, on a thread of its own, but for
/// what the store's writer does.
///
/// In order, so that a comparison sees what was sent before it; links in turn, so that commits of
/// a neighbour do not wait behind another's flood. Messages of commits that wait together are
/// stored in one transaction.
final class StoreLane: Sendable {
    private struct State {
        var work = FairQueue<LinkID?, StoreWork>()
        var count: Int = 0
        var isBusy = false
        var isClosed = false
    }

    /// Most work that is taken at once, and most messages of one transaction.
    private static let atOnce = 64
    /// Bytes of records after which a transaction takes no further message: what it changes is to
    /// fit into the database's cache.
    private static let bytesAtOnce = 2 << 20

    /// While the store is suspended, further work is dropped. Its links then time out.
    private static let suspendedBacklogLimit: Int = 4096

    private let store: Store
    private let answer: @Sendable (Input) -> Void
    private let queue = DispatchQueue(label: "mesh.lane")
    private let state = Mutex(State())

    /// - Parameter answer: takes an answer to the engine.
    init(store: Store, answer: @escaping @Sendable (Input) -> Void) {
        self.store = store
        self.answer = answer
    }

    /// What waits here is bounded by the credit of each link and one turn a link. Links come and go
    /// while a stalled disk blocks the lane, so stricter limits apply then.
    func add(_ work: StoreWork) {
        let isSuspended: Bool = store.suspension != nil
        if isSuspended, case .ingest(let id, let ticket) = work {
            return answer(.ingested(id, ticket, StoreWork.unavailable))
        }
        let isIdle = state.withLock { state in
            if state.isClosed { return false }
            if isSuspended, state.count >= (work.recurs ? Self.atOnce : Self.suspendedBacklogLimit)
            {
                return false
            }
            state.work.add(work, for: work.link)
            state.count += 1
            defer { state.isBusy = true }
            return !state.isBusy
        }
        guard isIdle else { return }
        // The store has a thread for it, so that nobody waits here.
        if case .ingest = work { run() } else { queue.async { self.run() } }
    }

    /// Does what waits, up to an ingest: the store answers that itself, and the lane goes on from
    /// there only if more waits. No thread waits for the disk meanwhile.
    private func run() {
        while true {
            let work: [StoreWork] = state.withLock { state in
                if state.work.isEmpty { state.isBusy = false }
                let taken: [StoreWork] = state.work.take(atMost: Self.atOnce)
                state.count -= taken.count
                return taken
            }
            if work.isEmpty { return }
            if !perform(work[...]) { return }
        }
    }

    /// - Returns: false where the rest is done once the store has answered.
    private func perform(_ work: ArraySlice<StoreWork>) -> Bool {
        var rest = work
        while let item = rest.first {
            guard case .ingest = item else {
                rest.removeFirst()
                if let input = item.perform(on: store) { answer(input) }
                continue
            }
            var tickets: [(LinkID, IngestTicket)] = []
            var bytes = 0
            while bytes < Self.bytesAtOnce, case .ingest(let id, let ticket)? = rest.first {
                rest.removeFirst()
                tickets.append((id, ticket))
                for commit in ticket.message.commits {
                    bytes += commit.records.reduce(0) { $0 + $1.count }
                }
            }
            ingest(tickets, then: rest)
            return false
        }
        return true
    }

    private func ingest(_ tickets: [(LinkID, IngestTicket)], then rest: ArraySlice<StoreWork>) {
        store.ingest(tickets.map(\.1.received)) { result in
            let outcomes: [IngestOutcome] =
                switch result {
                case .success(let all): all
                case .failure: tickets.map { _ in StoreWork.unavailable }
                }
            for ((id, ticket), outcome) in zip(tickets, outcomes) {
                self.answer(.ingested(id, ticket, outcome))
            }
            let isDone = self.state.withLock { state in
                let isDone = state.isClosed || (rest.isEmpty && state.work.isEmpty)
                if isDone { state.isBusy = false }
                return isDone
            }
            if isDone { return }
            // What else the lane does may take long, and the store has other work.
            self.queue.async { if self.perform(rest) { self.run() } }
        }
    }

    /// Begins nothing more. What waits was acknowledged to nobody, and comes again with the next
    /// comparison: an end does not wait for a neighbour's flood.
    func stop() {
        state.withLock { state in
            state.isClosed = true
            state.work.removeAll()
        }
    }

    /// Stops, and waits for what has begun; what the store has taken it finishes itself.
    func close() async {
        stop()
        await withCheckedContinuation { continuation in
            queue.async { continuation.resume() }
        }
    }
}
