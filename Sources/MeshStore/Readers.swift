// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// A few threads that may wait for a database.
///
/// A task that reads prefers this executor (SE-0417). A slow disk then holds up neither an event
/// loop nor Swift's shared pool, on which links are dialled. A task has at most one job waiting,
/// so the limits of connections and feeds bound the queue.
package final class Readers: TaskExecutor {
    private struct State {
        var jobs: ArraySlice<UnownedJob> = []
        var idle: [DispatchQueue]
    }

    private let state: Mutex<State>

    /// - Parameter count: how many reads go on at once.
    package init(count: Int) {
        state = Mutex(State(idle: (0..<count).map { _ in DispatchQueue(label: "mesh.reader") }))
    }

    /// Runs a job when a thread is free, the oldest first.
    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        let queue = state.withLock { state in
            state.jobs.append(job)
            return state.idle.popLast()
        }
        guard let queue else { return }
        queue.async {
            while let job = self.next(on: queue) {
                job.runSynchronously(on: self.asUnownedTaskExecutor())
            }
        }
    }

    private func next(on queue: DispatchQueue) -> UnownedJob? {
        state.withLock { state in
            if state.jobs.isEmpty { state.idle.append(queue) }
            return state.jobs.popFirst()
        }
    }
}
