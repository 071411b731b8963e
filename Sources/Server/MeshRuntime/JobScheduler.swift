// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How the pause after a run follows from the job's interval.
package enum JobPace: Sendable {
    case fixedDelay
    /// The run's duration counts towards the interval, so a backlog gets no pause.
    case fixedRate
    /// Each consecutive failure doubles the pause.
    case backoff(limit: Duration)
    /// The pause grows to `factor` times the run's duration, which bounds its share of a core.
    case throttled(factor: Int, limit: Duration)
}

/// Repeats background jobs. Each runs in its caller's task, so a slow one delays no other.
package protocol JobScheduler: Sendable {
    var now: Instant { get }

    /// Returns after the delay, or as soon as the task is cancelled.
    func sleep(for delay: Duration) async
}

extension JobScheduler {
    /// Runs a job until the task is cancelled. The first run starts after one interval.
    ///
    /// An error that recurs within two minutes is not reported again, even after a successful run:
    /// that run may have had nothing due.
    package func run(
        every interval: Duration, _ pace: JobPace = .fixedDelay, job: () async throws -> Void,
        onFailure report: (any Error) -> Void
    ) async {
        var pause = interval
        var lastFailure: (text: String, at: Instant)?
        await sleep(for: pause)
        while !Task.isCancelled {
            let start = now
            var hasFailed = false
            do { try await job() } catch {
                if Task.isCancelled { return }
                let isRecent = start.since(lastFailure?.at ?? start) < .seconds(120)
                if !isRecent || lastFailure?.text != "\(error)" { report(error) }
                lastFailure = ("\(error)", now)
                hasFailed = true
            }
            switch pace {
            case .fixedDelay: break
            case .fixedRate: pause = max(.zero, interval - now.since(start))
            case .backoff(let limit): pause = hasFailed ? min(pause * 2, limit) : interval
            case .throttled(let factor, let limit):
                pause = min(max(interval, now.since(start) * factor), limit)
            }
            await sleep(for: pause)
        }
    }
}
