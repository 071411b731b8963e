// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Runs a task on the thread that waits for the network: what a peer says comes to the engine, and
/// what the engine says goes out, without a change of threads.
///
/// Tasks of the API share the threads of the system's pool, and may take all of them; a heartbeat
/// that is answered late is taken for a server that is gone.
final class LoopExecutor: TaskExecutor {
    private let loop: any EventLoop

    init(_ loop: any EventLoop) { self.loop = loop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
