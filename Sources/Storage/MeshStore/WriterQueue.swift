// SPDX-License-Identifier: Apache-2.0

/// The jobs of a store's writer, from their admission until somebody takes them to answer them.
struct WriterQueue {
    enum Admission {
        /// The writer was idle, and the caller must start it.
        case start
        case queued
        case refused(StoreError)
    }

    enum Step {
        case perform([StoreJob])
        /// These jobs were waiting when the disk failed.
        case fail([StoreJob])
        /// Nothing is left. The callbacks were waiting for that.
        case idle([@Sendable () -> Void])
    }

    var isClosed: Bool = false
    /// Whether applications' writes are refused. What peers send is still accepted.
    var isLeaving: Bool = false
    /// The error that stopped the writer for good.
    private(set) var failure: StoreError?
    /// The error with which every job is refused for now.
    private(set) var suspension: StoreError?

    private var waiting: [StoreJob] = []
    /// The jobs of the current transaction, unless a suspension has answered them.
    private var running: [StoreJob] = []
    private var isBusy: Bool = false
    private var idleCallbacks: [@Sendable () -> Void] = []

    /// Why an application's write would be refused now.
    var writeRefusal: StoreError? {
        suspension ?? (isClosed ? .closed : isLeaving ? .leaving : nil)
    }

    mutating func admit(_ job: StoreJob) -> Admission {
        if let suspension { return .refused(suspension) }
        if isClosed { return .refused(.closed) }
        switch job {
        // The successor would not learn of a transfer after the handoff, and use those rights too.
        case .write, .transfer, .rebalanceRights: if isLeaving { return .refused(.leaving) }
        default: break
        }
        guard waiting.count < StoreLimits.jobsWaiting else { return .refused(.busy) }
        waiting.append(job)
        defer { isBusy = true }
        return isBusy ? .queued : .start
    }

    mutating func next() -> Step {
        if waiting.isEmpty {
            isBusy = false
            return .idle(exchange(&idleCallbacks, with: []))
        }
        if failure != nil { return .fail(exchange(&waiting, with: [])) }
        running = Array(waiting.prefix(StoreLimits.jobsPerTransaction))
        waiting.removeFirst(running.count)
        return .perform(running)
    }

    /// The jobs to answer with the result of the current transaction.
    mutating func takeRunning() -> [StoreJob] { exchange(&running, with: []) }

    /// - Returns: the jobs to fail with `error`.
    mutating func suspend(_ error: StoreError?) -> [StoreJob] {
        suspension = error
        return error == nil ? [] : takeRunning() + exchange(&waiting, with: [])
    }

    mutating func stop(after error: StoreError) {
        isClosed = true
        failure = failure ?? error
    }

    /// - Returns: false if the writer is idle already, in which case the callback is dropped.
    mutating func notifyWhenIdle(_ callback: @escaping @Sendable () -> Void) -> Bool {
        if isBusy { idleCallbacks.append(callback) }
        return isBusy
    }
}
