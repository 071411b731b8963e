// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshRuntime
import Synchronization
import Testing

/// Checks when a repeating background job runs and reports failures. The clock is virtual, the
/// interval is 10 seconds, and the expected values are seconds since the start.
@Suite struct JobSchedulerTests {
    private enum Fault: Error { case full, busy }

    /// One run of a job: how long it takes, and how it fails.
    private struct Run {
        var seconds: Int64 = 0
        var fault: Fault?
    }

    private final class VirtualClock: JobScheduler {
        private let elapsed: Mutex<Duration> = Mutex(.zero)

        var seconds: Int64 { elapsed.withLock { $0.components.seconds } }
        var now: Instant { Instant(nanoseconds: elapsed.withLock { $0.nanoseconds }) }

        func sleep(for duration: Duration) { elapsed.withLock { $0 += duration } }
    }

    /// Plays the runs with an interval of 10 seconds, and cancels the job during one more run.
    ///
    /// - Returns: The seconds at which runs started, and those at which failures were reported.
    private func play(
        _ pace: JobPace, _ runs: [Run]
    ) async -> (starts: [Int64], reports: [Int64]) {
        await Task {
            let clock = VirtualClock()
            var remaining = runs[...]
            var starts: [Int64] = []
            var reports: [Int64] = []
            await clock.run(every: .seconds(10), pace) {
                starts.append(clock.seconds)
                guard let run = remaining.popFirst() else {
                    withUnsafeCurrentTask { $0?.cancel() }
                    throw CancellationError()
                }
                clock.sleep(for: .seconds(run.seconds))
                if let fault = run.fault { throw fault }
            } onFailure: { _ in
                reports.append(clock.seconds)
            }
            return (starts, reports)
        }.value
    }

    @Test func `a fixed delay follows every run, even a failed one`() async {
        let result = await play(.fixedDelay, [Run(seconds: 3), Run(seconds: 25, fault: .full)])
        #expect(result.starts == [10, 23, 58])
    }

    @Test func `a fixed rate skips the pause after a long run, and makes up no runs`() async {
        let result = await play(.fixedRate, [Run(seconds: 3), Run(seconds: 35), Run()])
        #expect(result.starts == [10, 20, 55, 65])
    }

    @Test func `a backoff doubles up to its limit, and a success resets it`() async {
        let failure = Run(fault: .full)
        let result = await play(
            .backoff(limit: .seconds(60)), [failure, failure, failure, failure, Run(), failure])
        #expect(result.starts == [10, 30, 70, 130, 190, 200, 220])
        #expect(result.reports == [10])
    }

    @Test func `a throttled job pauses in proportion to its work, within limits`() async {
        let result = await play(
            .throttled(factor: 20, limit: .seconds(100)), [Run(), Run(seconds: 2), Run(seconds: 8)])
        // The pauses are 10 s (the minimum), 20 × 2 s, and 100 s (the limit) instead of 20 × 8 s.
        #expect(result.starts == [10, 20, 62, 170])
    }

    @Test func `a failure is reported again only if it differs or had ceased`() async {
        let lasting = [Run(fault: .full), Run(), Run(seconds: 500, fault: .full)]
        let later = [Run(fault: .busy), Run(seconds: 100), Run(fault: .busy)]
        // The second `full` is not reported, because its run starts within two minutes of the
        // first. `busy` is reported at 540 as a different error, and at 660 as two minutes have
        // passed.
        #expect(await play(.fixedDelay, lasting + later).reports == [10, 540, 660])
    }

    @Test func `cancellation during a run is not reported as a failure`() async {
        #expect(await play(.fixedDelay, []).reports.isEmpty)
    }

    @Test func `cancellation during a pause prevents the next run`() async {
        struct CancellingScheduler: JobScheduler {
            let now: Instant = Instant(nanoseconds: 0)

            func sleep(for delay: Duration) { withUnsafeCurrentTask { $0?.cancel() } }
        }
        await Task {
            await CancellingScheduler().run(every: .seconds(1)) {
                Issue.record("The job ran")
            } onFailure: {
                Issue.record($0)
            }
        }.value
    }
}
