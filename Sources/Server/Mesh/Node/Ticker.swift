// SPDX-License-Identifier: Apache-2.0

internal import MeshRuntime
internal import NIOCore

/// Drives every periodic timer of a node from the event loop, whose wake-ups cost least.
struct Ticker: Sendable {
    private static let interval: Duration = .milliseconds(200)
    /// Servers that start together find each other sooner with a shorter interval.
    private static let startup: (interval: Duration, period: Duration) = (
        .milliseconds(50), .seconds(2)
    )
    /// `publishMembership` also wakes the content worker, so it runs less often while that is idle.
    private static let ticksPerIdleUpdate: Int = 5

    let runtime: NodeRuntime
    let engine: EngineHandle
    let lifecycle: Lifecycle
    let disk: DiskMonitor
    let content: ContentQueue
    let changes: ChangeHub
    let clock: any NodeClock

    /// Returns when the node has to stop, or the task is cancelled.
    func run(on loop: any EventLoop) async {
        let (ended, end) = AsyncStream.makeStream(of: Void.self)
        tick(on: loop, idleTicks: 0, end: end)
        for await _ in ended {}
    }

    private func tick(on loop: any EventLoop, idleTicks: Int, end: AsyncStream<Void>.Continuation) {
        if lifecycle.shouldStop { return end.finish() }
        if disk.tick(at: clock.now) { lifecycle.requestRestartWithoutWaiting() }
        guard runtime.tick(wall: clock.wallMilliseconds) else { return end.finish() }
        let idleTicks: Int = content.isBusy ? 0 : idleTicks % Self.ticksPerIdleUpdate
        if idleTicks == 0 { engine.publishMembership() }
        let uptime: Duration = clock.uptime
        changes.wakeForHeartbeat(at: Int(uptime.components.seconds))
        let delay: Duration = uptime < Self.startup.period ? Self.startup.interval : Self.interval
        clock.schedule(after: delay, on: loop) {
            tick(on: loop, idleTicks: idleTicks + 1, end: end)
        }
    }
}
