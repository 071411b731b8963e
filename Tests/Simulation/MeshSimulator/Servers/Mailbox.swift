// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import Synchronization

/// Collects what one process's runtime and store ask for, until `Servers` acts on it.
///
/// Nothing runs from here. A store's callback therefore never enters the engine, and what a process
/// posts as it loses its power is never seen.
final class Mailbox: RuntimeScheduler {
    struct Timer {
        let id: Int
        let input: Input
        let delay: Duration
        let interval: Duration?
    }

    /// Requests that need virtual time, or a client.
    struct Mail {
        var timers: [Timer] = []
        var isReadyToStop: Bool = false
        var storeWork: [@Sendable () -> Void] = []
        var responses: [(call: Int, response: Servers.Response)] = []
        var confirmations: [(call: Int, confirmation: Confirmation)] = []
        var failures: [(operation: String, error: any Error)] = []
    }

    private struct State {
        var inputs: [Input] = []
        var mail = Mail()
        var lastTimer: Int = 0
        var activeTimers: Set<Int> = []
        var diskFailure: StoreError?
    }

    private let clock: MonotonicClock
    private let state = Mutex(State())

    init(clock: MonotonicClock) { self.clock = clock }

    var now: Instant { clock.now }

    @discardableResult
    func post(_ input: Input) -> Bool {
        state.withLock { $0.inputs.append(input) }
        return true
    }

    func post(_ input: Input, after delay: Duration, repeating interval: Duration?)
        -> RuntimeScheduler.Cancellation
    {
        let id: Int = state.withLock { state in
            state.lastTimer += 1
            state.activeTimers.insert(state.lastTimer)
            state.mail.timers.append(
                Timer(id: state.lastTimer, input: input, delay: delay, interval: interval))
            return state.lastTimer
        }
        return { [self] in state.withLock { _ = $0.activeTimers.remove(id) } }
    }

    func runStoreWork(mayBlock: Bool, _ work: @escaping @Sendable () -> Void) {
        add { $0.storeWork.append(work) }
    }

    func add(_ change: (inout Mail) -> Void) { state.withLock { change(&$0.mail) } }

    func takeMail() -> Mail { state.withLock { exchange(&$0.mail, with: Mail()) } }

    func isActive(_ timer: Timer) -> Bool { state.withLock { $0.activeTimers.contains(timer.id) } }

    func nextInput() -> Input? {
        state.withLock { $0.inputs.isEmpty ? nil : $0.inputs.removeFirst() }
    }

    /// Returns the inputs that `work` has posted, instead of queueing them.
    func intercept(_ work: () -> Void) -> [Input] {
        let earlier: [Input] = state.withLock { exchange(&$0.inputs, with: []) }
        work()
        return state.withLock { exchange(&$0.inputs, with: earlier) }
    }

    /// The error that has stopped the store.
    var diskFailure: StoreError? { state.withLock { $0.diskFailure } }

    /// Store callbacks that record failures in this mailbox.
    var observers: StoreObservers {
        var observers = StoreObservers()
        observers.failed = { [self] error in state.withLock { $0.diskFailure = error } }
        observers.operationFailed = { [self] operation, error in
            add { $0.failures.append((operation, error)) }
        }
        return observers
    }
}
