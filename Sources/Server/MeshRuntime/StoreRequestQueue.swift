// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Runs the engine's work for the store, so that the disk never holds up the links.
///
/// `StoreBacklog` decides the order. Commits that wait together share a transaction, and are
/// verified in parallel while the previous transaction is being written.
///
/// Normally each link's flow control bounds the queue. While a stalled disk keeps the store
/// suspended, new links could add work without end, so fixed limits apply.
final class StoreRequestQueue: Sendable {
    private typealias Ingest = StoreBacklog.Ingest
    private typealias Work = StoreBacklog.Work

    private struct State {
        var backlog: StoreBacklog = StoreBacklog()
        /// The number of items that have not begun, including those that are being verified ahead.
        var count: Int = 0
        /// Predicts where each log will end, so that duplicate commits are not verified.
        var verification = VerificationPlan()
        var isBusy: Bool = false
        /// Whether the writer has a transaction of this queue.
        var isWriting: Bool = false
        var isStopped: Bool = false

        /// - Returns: nil if nothing is left, which makes the queue idle.
        mutating func takeStep(isContended: Bool) -> StoreBacklog.Step? {
            let step: StoreBacklog.Step? = backlog.takeStep(isContended: isContended)
            switch step {
            case .ingest(let ingests): count -= ingests.count
            case .request: count -= 1
            case nil: isBusy = false
            }
            return step
        }
    }

    /// The engine's thread verifies a message up to this size itself, which saves a thread switch.
    private static let inlineMax: (commits: Int, bytes: Int) = (2, 64 << 10)
    /// While the store is suspended, further requests are dropped. Their links then time out.
    private static let suspendedBacklogLimit: Int = 4096

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scheduler: any RuntimeScheduler
    private let state = Mutex(State())

    init(writer: StoreWriter, scheduler: any RuntimeScheduler) {
        (self.writer, self.scheduler) = (writer, scheduler)
    }

    func ingest(_ incoming: IngestRequest, from link: LinkID) {
        guard store.suspension == nil else {
            scheduler.post(.ingested(link, incoming, .unavailable))
            return
        }
        let work: Work = .ingest(Ingest(incoming, from: link))
        let wasIdle: Bool = enqueue(work, for: link, limit: .max)
        let isLarge: Bool =
            incoming.message.commits.count > Self.inlineMax.commits
            || incoming.byteCount > Self.inlineMax.bytes
        if wasIdle {
            // The queue was empty, so this only verifies and submits this one message.
            scheduler.runStoreWork(mayBlock: isLarge) { self.run() }
        } else if isLarge {
            // A transaction can hold most of a link's credit, so the next one arrives during it.
            scheduler.runStoreWork(mayBlock: true) { self.verifyAndPutBack(self.takeFollowing()) }
        }
    }

    func add(_ request: StoreRequest) {
        let suspendedLimit: Int =
            request.isPeriodic ? StoreBacklog.batchSize : Self.suspendedBacklogLimit
        let limit: Int = store.suspension == nil ? .max : suspendedLimit
        let wasIdle: Bool = enqueue(.request(request), for: request.link, limit: limit)
        if wasIdle { scheduler.runStoreWork(mayBlock: true) { self.run() } }
    }

    /// Drops what has not begun. None of it was acknowledged, so peers will send it again.
    func stop() {
        state.withLock { state in
            state.isStopped = true
            state.backlog = StoreBacklog()
        }
    }

    /// - Returns: whether the queue was idle, so that the caller has to run it.
    private func enqueue(_ work: Work, for link: LinkID?, limit: Int) -> Bool {
        state.withLock { state in
            guard !state.isStopped, state.count < limit else { return false }
            state.backlog.add(work, for: link)
            state.count += 1
            return !exchange(&state.isBusy, with: true)
        }
    }

    /// Works until the queue is empty or a transaction is in progress.
    private func run() {
        let isContended: Bool = writer.isContended
        let contendedRows: Int = writer.contendedRows
        state.withLock { $0.backlog.contendedRows = contendedRows }
        var preparedSites: Set<String> = []
        while let step = state.withLock({ $0.takeStep(isContended: isContended) }) {
            switch step {
            case .request(let request):
                prepareDigests(for: request, unlessAmong: &preparedSites)
                let response: Input? = StoreRequestHandler(writer: writer).respond(to: request)
                if let response { scheduler.post(response) }
            case .ingest(let ingests):
                let current: [Ingest] = verified(ingests)
                state.withLock { $0.isWriting = true }
                let following: [Ingest] = takeFollowing()
                submit(current)
                return verifyAndPutBack(following)
            }
        }
    }

    /// Lets the rounds and probes that wait together share one refresh of the digests.
    private func prepareDigests(for request: StoreRequest, unlessAmong prepared: inout Set<String>)
    {
        let sites: Set<String> = request.sitesToCompare
        if sites.isSubset(of: prepared) { return }
        prepared = sites.union(state.withLock { $0.backlog.sitesToCompare })
        store.attempt("refresh the digests") { try store.prepareDigests(ofSites: prepared) }
    }

    /// Removes the commits of the next transaction, if one is being written.
    ///
    /// `count` still includes them, so the queue stays busy. The next `run` is on the same serial
    /// dispatch queue, so that call cannot start before they are put back.
    private func takeFollowing() -> [Ingest] {
        let isContended: Bool = writer.isContended
        return state.withLock {
            $0.isWriting ? $0.backlog.takeIngests(isContended: isContended) : []
        }
    }

    private func verifyAndPutBack(_ following: [Ingest]) {
        if following.isEmpty { return }
        let ready: [Ingest] = verified(following)
        state.withLock { if !$0.isStopped { $0.backlog.putBack(ready) } }
    }

    private func verified(_ ingests: [Ingest]) -> [Ingest] {
        let pending: [Int] = ingests.indices.filter { !ingests[$0].isVerified }
        if pending.isEmpty { return ingests }
        let batch: [(received: ReceivedCommits, after: UInt64)] = pending.map { index in
            let received: ReceivedCommits = ingests[index].incoming.received
            return (received, state.withLock { $0.verification.start(of: received.message) })
        }
        let results: [ReceivedCommits] = ReceivedCommits.verifyingAhead(
            batch, in: store.identity.root.meshID
        ) { scheduler.map($0, sparingCore: writer.isContended, $1) }
        var ready: [Ingest] = ingests
        for (index, received) in zip(pending, results) {
            ready[index].incoming.received = received
            ready[index].isVerified = true
        }
        return ready
    }

    /// Whether a message looks like a small write that an application has just made at this site.
    private func isNeighbourWrite(_ ingest: Ingest, _ outcome: IngestOutcome) -> Bool {
        let message: CommitsMessage = ingest.incoming.message
        return !ingest.size.isBulk && message.commits.count == 1 && !message.scope.isBuiltIn
            && outcome.authorSite == store.site
    }

    private func submit(_ ingests: [Ingest]) {
        writer.ingest(ingests.map(\.incoming.received)) { [self] result in
            let outcomes: [IngestOutcome] =
                store.attempt("store a peer's commits", result.get)
                ?? ingests.map { _ in .unavailable }
            for (ingest, outcome) in zip(ingests, outcomes) {
                state.withLock { $0.verification.correct(outcome, of: ingest.incoming.message) }
                if isNeighbourWrite(ingest, outcome) { writer.noteNeighbourWrite() }
                scheduler.post(.ingested(ingest.link, ingest.incoming, outcome))
            }
            let isBusy: Bool = state.withLock { state in
                state.isWriting = false
                state.isBusy = !state.isStopped && state.count > 0
                return state.isBusy
            }
            // This is the store's own thread, which must not wait for the remaining requests.
            if isBusy { scheduler.runStoreWork(mayBlock: true) { self.run() } }
        }
    }
}
