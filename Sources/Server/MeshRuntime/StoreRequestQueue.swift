// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Orders the engine's work for the store, so that the disk never holds up the links.
///
/// The work of one link stays in order, so an anti-entropy request sees all earlier commits. Links
/// take turns, so one busy peer cannot delay the other peers. Commits that wait together share a
/// transaction, and are verified while the previous transaction is being written.
///
/// Normally each link's flow control bounds the queue. While a stalled disk keeps the store
/// suspended, new links could add work without end, so fixed limits apply.
final class StoreRequestQueue: Sendable {
    private struct Ingest {
        let link: LinkID
        var incoming: IngestRequest
        var isVerified: Bool = false
    }

    private enum Work {
        case ingest(Ingest)
        case request(StoreRequest)
    }

    private struct State {
        /// The head of the queue, whose order is decided. It precedes `waiting`.
        var head: [Work] = []
        var waiting = FairQueue<LinkID?, Work>()
        /// The number of items that have not begun, including those that are being verified ahead.
        var count: Int = 0
        /// Predicts where each log will end, so that duplicate commits are not verified.
        var verification = VerificationPlan()
        var isBusy: Bool = false
        var isStopped: Bool = false

        /// Removes the commits at the front that fit into one transaction.
        mutating func takeIngests() -> [Ingest] {
            if !waiting.isEmpty { head += waiting.take(atMost: batchSize - head.count) }
            var (ingests, bytes): ([Ingest], Int) = ([], 0)
            for work in head {
                guard bytes < transactionBytes, case .ingest(let ingest) = work else { break }
                ingests.append(ingest)
                for commit in ingest.incoming.message.commits {
                    bytes += commit.records.reduce(0) { $0 + $1.count }
                }
            }
            head.removeFirst(ingests.count)
            return ingests
        }

        /// - Returns: nil if nothing is left, which makes the queue idle.
        mutating func takeStep() -> Step? {
            let ingests: [Ingest] = takeIngests()
            if !ingests.isEmpty {
                count -= ingests.count
                return .ingest(ingests)
            }
            guard case .request(let request)? = head.first else {
                isBusy = false
                return nil
            }
            head.removeFirst()
            count -= 1
            return .request(request)
        }
    }

    private enum Step {
        case ingest([Ingest])
        case request(StoreRequest)
    }

    /// The engine's thread verifies a message up to this size itself, which saves a thread switch.
    private static let inlineMax: (commits: Int, bytes: Int) = (2, 64 << 10)
    private static let batchSize: Int = 64
    /// The pages that one transaction changes should fit into the database's cache.
    private static let transactionBytes: Int = 2 << 20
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
        let work: Work = .ingest(Ingest(link: link, incoming: incoming))
        let wasIdle: Bool = enqueue(work, for: link, limit: .max)
        guard wasIdle else { return }
        // The queue was empty, so this only verifies and submits this one message.
        let isLarge: Bool =
            incoming.message.commits.count > Self.inlineMax.commits
            || incoming.byteCount > Self.inlineMax.bytes
        scheduler.runStoreWork(mayBlock: isLarge) { self.run() }
    }

    func add(_ request: StoreRequest) {
        let suspendedLimit: Int = request.isPeriodic ? Self.batchSize : Self.suspendedBacklogLimit
        let limit: Int = store.suspension == nil ? .max : suspendedLimit
        let wasIdle: Bool = enqueue(.request(request), for: request.link, limit: limit)
        if wasIdle { scheduler.runStoreWork(mayBlock: true) { self.run() } }
    }

    /// Drops what has not begun. None of it was acknowledged, so peers will send it again.
    func stop() {
        state.withLock { state in
            state.isStopped = true
            state.head = []
            state.waiting.removeAll()
        }
    }

    /// - Returns: whether the queue was idle, so that the caller has to run it.
    private func enqueue(_ work: Work, for link: LinkID?, limit: Int) -> Bool {
        state.withLock { state in
            guard !state.isStopped, state.count < limit else { return false }
            if state.isBusy { state.waiting.add(work, for: link) } else { state.head.append(work) }
            state.count += 1
            return !exchange(&state.isBusy, with: true)
        }
    }

    /// Works until the queue is empty or a transaction is in progress.
    private func run() {
        while let step = state.withLock({ $0.takeStep() }) {
            switch step {
            case .request(let request):
                let response: Input? = StoreRequestHandler(writer: writer).respond(to: request)
                if let response { scheduler.post(response) }
            case .ingest(let ingests):
                let current: [Ingest] = verified(ingests)
                // Verify `following` while `current` is being written. `count` still includes
                // `following`, so the queue stays busy. The next `run` is on the same serial
                // dispatch queue, so that call cannot start before `following` is back in `head`.
                let following: [Ingest] = state.withLock { $0.takeIngests() }
                submit(current)
                if following.isEmpty { return }
                let ready: [Work] = verified(following).map(Work.ingest)
                return state.withLock { if !$0.isStopped { $0.head = ready + $0.head } }
            }
        }
    }

    private func verified(_ ingests: [Ingest]) -> [Ingest] {
        ingests.map { ingest in
            if ingest.isVerified { return ingest }
            let predictedEnd: UInt64 = state.withLock {
                $0.verification.start(of: ingest.incoming.message)
            }
            var incoming: IngestRequest = ingest.incoming
            incoming.received.verifyAhead(after: predictedEnd, in: store.identity.root.meshID)
            return Ingest(link: ingest.link, incoming: incoming, isVerified: true)
        }
    }

    private func submit(_ ingests: [Ingest]) {
        writer.ingest(ingests.map(\.incoming.received)) { [self] result in
            let outcomes: [IngestOutcome] =
                store.attempt("store a peer's commits", result.get)
                ?? ingests.map { _ in .unavailable }
            for (ingest, outcome) in zip(ingests, outcomes) {
                state.withLock { $0.verification.correct(outcome, of: ingest.incoming.message) }
                scheduler.post(.ingested(ingest.link, ingest.incoming, outcome))
            }
            let isBusy: Bool = state.withLock { state in
                state.isBusy = !state.isStopped && state.count > 0
                return state.isBusy
            }
            // This is the store's own thread, which must not wait for the remaining requests.
            if isBusy { scheduler.runStoreWork(mayBlock: true) { self.run() } }
        }
    }
}
