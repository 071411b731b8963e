// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Ends a run from code that can throw.
struct RunFailure: Error, CustomStringConvertible {
    let reason: String

    var description: String { reason }
}

/// Records a run's coverage marks, a hash of its events, and its first failure.
final class RunLog {
    /// Beyond this many engine steps the servers are in a livelock. A run has a few thousand.
    private static let stepsMax: Int = 100_000
    private static let fnvPrime: UInt64 = 0x100_0000_01b3

    var isVerbose: Bool = false
    private(set) var failure: String?
    private(set) var marks: [CoverageMark: Int] = [:]
    private(set) var steps: Int = 0
    /// The FNV-1a hash of all engine steps and of what they sent.
    private(set) var traceHash: UInt64 = 0xcbf2_9ce4_8422_2325
    private let scheduler: Scheduler

    init(scheduler: Scheduler) { self.scheduler = scheduler }

    private var milliseconds: Int64 { scheduler.now.nanoseconds / 1_000_000 }

    func mark(_ mark: CoverageMark) { marks[mark, default: 0] += 1 }

    func debug(_ text: @autoclosure () -> String) {
        if isVerbose { print("[\(Double(milliseconds) / 1000)s] \(text())") }
    }

    func fail(_ reason: @autoclosure () -> String) {
        if failure == nil { failure = "at \(milliseconds) ms: " + reason() }
    }

    /// Fails the run if it has exceeded its steps, and returns whether it may go on.
    func mayContinue() -> Bool {
        if failure == nil, steps > Self.stepsMax { failure = "livelock: too many steps" }
        return failure == nil
    }

    /// A long run calls this daily, so that the limit on steps applies to each day.
    func resetSteps() { steps = 0 }

    func traceStep(node: Int) {
        steps += 1
        traceHash = (traceHash ^ UInt64(node) << 32) &* Self.fnvPrime
    }

    func trace(_ bytes: some Sequence<UInt8>) {
        traceHash = bytes.reduce(traceHash) { ($0 ^ UInt64($1)) &* Self.fnvPrime }
    }
}
