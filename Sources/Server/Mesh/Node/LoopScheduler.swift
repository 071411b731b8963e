// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRuntime
internal import NIOCore

/// Runs the runtime's timers on the event loop, and its store work on a thread of its own.
struct LoopScheduler: RuntimeScheduler, JobScheduler {
    /// While no peer is linked, the engine is not woken for local commits up to this size. Larger
    /// commits wake it at once, so that their memory is freed.
    private static let lazyBytesMax: Int = 64 << 10

    let clock: any NodeClock
    let engine: EngineHandle
    let links: LinkTable
    let loop: any EventLoop
    private let storeQueue = DispatchQueue(label: "mesh.lane")
    private let parallel: ParallelMap = ParallelMap()

    var now: Instant { clock.now }

    func post(_ input: Input) -> Bool {
        guard case .committed(let messages) = input, links.isEmpty else {
            return engine.post(input)
        }
        // The engine has nobody to send these to. It sees them before any later input or query.
        var byteCount: Int = 0
        for message in messages {
            for commit in message.commits {
                byteCount += commit.records.reduce(0) { $0 + $1.count }
            }
        }
        return engine.post(input, isLazy: byteCount <= Self.lazyBytesMax)
    }

    func batchingPosts(_ body: () -> Void) { engine.batching(body) }

    func post(_ input: Input, after delay: Duration, repeating interval: Duration?)
        -> RuntimeScheduler.Cancellation
    {
        guard let interval else {
            let timer = clock.schedule(after: delay, on: loop) { [engine] in engine.post(input) }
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

    func map<Item: Sendable, Value: Sendable>(
        _ items: [Item], sparingCore: Bool, _ transform: @Sendable (Item) -> Value
    ) -> [Value] {
        parallel.map(items, sparingCore: sparingCore, transform)
    }

    /// Unlike `SystemClock.sleep`, this works under libfaketime, which tests use.
    func sleep(for delay: Duration) async {
        let (ended, end) = AsyncStream.makeStream(of: Void.self)
        let timer = clock.schedule(after: delay, on: loop) { end.finish() }
        for await _ in ended {}
        if Task.isCancelled { timer.cancel() }
    }

    func finish() async { await storeQueue.perform {} }
}
