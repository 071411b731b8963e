// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshCore
internal import MeshEngine
internal import MeshRuntime
internal import NIOCore

/// Runs the runtime's timers on the event loop, and its store work on a thread of its own.
struct LoopScheduler: RuntimeScheduler {
    private let clock: NodeClock
    private let engine: EngineHandle
    private let loop: any EventLoop
    private let storeQueue = DispatchQueue(label: "mesh.lane")

    init(clock: NodeClock, engine: EngineHandle, loop: any EventLoop) {
        (self.clock, self.engine, self.loop) = (clock, engine, loop)
    }

    var now: Instant { clock.now }

    func post(_ input: Input) -> Bool { engine.post(input) }

    func post(_ input: Input, after delay: Duration, repeating interval: Duration?) -> Cancellation
    {
        guard let interval else {
            let timer = loop.scheduleTask(in: TimeAmount(delay)) { [engine] in engine.post(input) }
            return { timer.cancel() }
        }
        let timer = loop.scheduleRepeatedTask(
            initialDelay: TimeAmount(delay), delay: TimeAmount(interval)
        ) { [engine] _ in engine.post(input) }
        return { timer.cancel() }
    }

    func runStoreWork(mayBlock: Bool, _ work: @escaping @Sendable () -> Void) {
        if mayBlock { storeQueue.async(execute: work) } else { work() }
    }

    /// Waits for the store work that has begun.
    func finish() async {
        await withCheckedContinuation { done in storeQueue.async { done.resume() } }
    }
}
