// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Lets tasks wait for an event that happens once, without holding a thread.
final class Latch: Sendable {
    /// Each waiter awaits a sleeping task, which `open` cancels. The set is nil from then on.
    private let timers: Mutex<Set<Task<Void, any Error>>?> = Mutex([])

    func open() {
        for timer in timers.withLock({ $0.take() }) ?? [] { timer.cancel() }
    }

    func wait(for timeout: Duration) async {
        let timer: Task<Void, any Error> = Task { try await Task.sleep(for: timeout) }
        if timers.withLock({ $0?.insert(timer) == nil }) { timer.cancel() }
        _ = await timer.result
        timers.withLock { _ = $0?.remove(timer) }
    }
}
