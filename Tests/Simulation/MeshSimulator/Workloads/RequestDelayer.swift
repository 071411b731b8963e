// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Delays requests on their way to a server, so that they arrive after their retries.
final class RequestDelayer {
    /// Requests that are still on their way at this time are lost, so that the mesh can converge.
    var deadline = Instant(nanoseconds: 0)
    private let scheduler: Scheduler
    private let log: RunLog

    init(scheduler: Scheduler, log: RunLog) { (self.scheduler, self.log) = (scheduler, log) }

    /// Runs `request` after a random delay, and not while the server is paused. Requests that have
    /// waited for a paused server reach it in any order.
    func send(to node: SimulatedNode, tries: Int = 20, _ request: @escaping () -> Void) {
        let delay: Duration = scheduler.jittered(
            .milliseconds(node.isPaused ? 700 : 2000), by: 0.95)
        scheduler.schedule(after: delay) { [self] in
            guard node.isUp, !node.isRetired, scheduler.now < deadline, tries > 0 else { return }
            if node.isPaused { return send(to: node, tries: tries - 1, request) }
            log.mark(.delayed)
            request()
        }
    }
}
