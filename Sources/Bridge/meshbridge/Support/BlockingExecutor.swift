// SPDX-License-Identifier: Apache-2.0

import Dispatch

/// Runs an actor on a queue of its own. A serial queue gets an extra thread, so the actor can make
/// blocking C calls without occupying the cooperative pool or an event loop.
final class BlockingExecutor: SerialExecutor {
    private let queue: DispatchQueue

    init(_ label: String) { queue = DispatchQueue(label: label) }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        queue.async { job.runSynchronously(on: self.asUnownedSerialExecutor()) }
    }
}
