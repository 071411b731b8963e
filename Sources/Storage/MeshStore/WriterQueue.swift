// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Holds the writer's jobs from their admission until they are answered.
///
/// The reader shares the queue, because a read that finds corruption queues its repair.
final class WriterQueue: Sendable {
    enum Step {
        case perform([StoreJob])
        /// These jobs were waiting when the disk failed.
        case fail([StoreJob])
        /// Nothing is left. The callbacks were waiting for that.
        case idle([@Sendable () -> Void])
    }

    private struct State {
        var isClosed: Bool = false
        /// Whether applications' writes are refused. What peers send is still accepted.
        var isLeaving: Bool = false
        /// The error that stopped the writer for good.
        var failure: StoreError?
        /// The error with which every job is refused for now.
        var suspension: StoreError?
        var waiting: WriterBacklog = WriterBacklog()
        /// The jobs of the current transaction, unless a suspension has answered them.
        var running: [StoreJob] = []
        var isBusy: Bool = false
        var idleCallbacks: [@Sendable () -> Void] = []
        var startWriter: @Sendable () -> Void = {}
        /// The next small job signals this. The writer may have stopped waiting by then.
        var anticipation: DispatchSemaphore?

        func refusal(isLocalWrite: Bool) -> StoreError? {
            suspension ?? (isClosed ? .closed : isLocalWrite && isLeaving ? .leaving : nil)
        }
    }

    /// A client on the LAN needs about this long to send its next request.
    private static let anticipationMilliseconds: Int = 5

    private let state: Mutex<State> = Mutex(State())
    /// The store, if it is in a database server. Jobs fail while that store is unavailable.
    private let leasedStore: (any LeasedStore)?
    private let statistics: StoreStatistics

    init(leasedStore: (any LeasedStore)?, statistics: StoreStatistics) {
        self.leasedStore = leasedStore
        self.statistics = statistics
    }

    var failure: StoreError? { state.withLock { $0.failure } }
    var suspension: StoreError? { state.withLock { $0.suspension } }
    var writeRefusal: StoreError? {
        state.withLock { $0.refusal(isLocalWrite: true) } ?? leasedStore?.availability.error
    }

    var isContended: Bool { state.withLock { $0.waiting.isContended } }

    var contendedRows: Int { state.withLock { $0.waiting.contendedRows } }

    func noteWorkTime(_ time: Duration) { state.withLock { $0.waiting.noteWorkTime(time) } }

    func postponesDeferredWork() -> Bool { state.withLock { $0.waiting.postponesDeferredWork() } }

    func noteSmallWrite() { state.withLock { $0.waiting.noteSmallWrite() } }

    func advance(toWallMilliseconds now: UInt64) {
        state.withLock { $0.waiting.advance(toWallMilliseconds: now) }
    }

    /// `start` runs when a job reaches an idle queue, and calls `next` until it returns `.idle`.
    func onFirstJob(_ start: @escaping @Sendable () -> Void) {
        state.withLock { $0.startWriter = start }
    }

    func submit(_ job: StoreJob) {
        if let error = leasedStore?.availability.error { return job.fail(error) }
        let entry = WriterBacklog.Entry(job)
        var start: (@Sendable () -> Void)?
        let refusal: StoreError? = state.withLock { state in
            if let error = state.refusal(isLocalWrite: job.isLocalWrite) { return error }
            guard state.waiting.count < StoreLimits.jobsWaiting else { return .busy }
            state.waiting.add(entry)
            if entry.mayOvertake { state.anticipation.take()?.signal() }
            if !state.isBusy { start = state.startWriter }
            state.isBusy = true
            return nil
        }
        if let refusal {
            statistics.refusedJobs.add(1, ordering: .relaxed)
            job.fail(refusal)
        }
        start?()
    }

    /// Blocks the writer's thread for a moment if `WriterBacklog.anticipatesSmallWrite`.
    func awaitAnticipatedWrite() {
        let arrival: DispatchSemaphore? = state.withLock {
            $0.anticipation = $0.waiting.anticipatesSmallWrite ? DispatchSemaphore(value: 0) : nil
            return $0.anticipation
        }
        _ = arrival?.wait(timeout: .now() + .milliseconds(Self.anticipationMilliseconds))
    }

    func next() -> Step {
        state.withLock { state in
            if state.waiting.count == 0 {
                state.isBusy = false
                return .idle(exchange(&state.idleCallbacks, with: []))
            }
            if state.failure != nil { return .fail(state.waiting.takeAll()) }
            state.running = state.waiting.takeTransaction()
            return .perform(state.running)
        }
    }

    func takeRunning() -> [StoreJob] { state.withLock { exchange(&$0.running, with: []) } }

    /// Takes back postponed jobs. They were admitted before, so only a suspension refuses them.
    func putBack(_ entries: [Int: WriterBacklog.Entry]) {
        let suspension: StoreError? = state.withLock { state in
            if state.suspension == nil { state.waiting.putBack(entries) }
            return state.suspension
        }
        guard let suspension else { return }
        for (_, entry) in entries.sorted(by: { $0.key < $1.key }) { entry.job.fail(suspension) }
    }

    func suspend(with error: StoreError?) {
        let abandoned: [StoreJob] = state.withLock { state in
            state.suspension = error
            if error == nil { return [] }
            return exchange(&state.running, with: []) + state.waiting.takeAll()
        }
        if let error { for job in abandoned { job.fail(error) } }
    }

    func setLeaving(_ isLeaving: Bool) { state.withLock { $0.isLeaving = isLeaving } }

    /// Refuses new jobs. The waiting jobs still run, unless there is an error.
    func close(after error: StoreError? = nil) {
        state.withLock {
            $0.isClosed = true
            $0.failure = $0.failure ?? error
        }
    }

    /// - Returns: false if the writer is idle already, in which case the callback is dropped.
    func notifyWhenIdle(_ callback: @escaping @Sendable () -> Void) -> Bool {
        state.withLock {
            if $0.isBusy { $0.idleCallbacks.append(callback) }
            return $0.isBusy
        }
    }
}
