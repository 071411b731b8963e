// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

@testable import MeshEngine

/// Ticks five times a second, as a node does.
private struct DiskBench {
    var watch = DiskWatch()
    var activity = DiskWatch.Activity()
    var now = Instant(nanoseconds: 0)
    var probes: [DiskWatch.Probe] = []

    /// - Parameter outcome: the immediate result of every probe; nil if probes hang.
    mutating func run(seconds: Double, probes outcome: DiskWatch.Outcome?) {
        for _ in 0..<Int((seconds * 5).rounded()) {
            now = now.advanced(by: .milliseconds(200))
            guard let probe = watch.tick(activity, at: now) else { continue }
            probes.append(probe)
            if let outcome { watch.probeFinished(outcome) }
        }
    }
}

@Suite struct DiskWatchTests {
    @Test func `an idle disk is written twice a minute`() {
        var bench = DiskBench()
        bench.run(seconds: 601, probes: .accepted)
        #expect(bench.probes.count { $0 == .sync } == 20)
        #expect(bench.watch.condition == .working)
    }

    @Test(arguments: 0..<5) func `a hang is found within five seconds`(phase: Int) {
        var bench = DiskBench()
        bench.run(seconds: 10 + Double(phase) / 5, probes: .accepted)
        let before = bench.probes.count
        bench.run(seconds: 3.4, probes: nil)
        #expect(bench.watch.condition == .working)
        bench.run(seconds: 1.4, probes: nil)
        #expect(bench.watch.condition == .stalled)
        bench.run(seconds: 60, probes: nil)
        #expect(bench.probes.count == before + 1)
        #expect(bench.watch.stallDuration >= .seconds(60))
    }

    @Test func `four slow syncs in a row make a disk slow until one is prompt`() {
        var bench = DiskBench()
        bench.run(seconds: 30, probes: .accepted)
        for _ in 0..<4 {
            #expect(bench.watch.slowSync == nil)
            bench.run(seconds: 3.2, probes: nil)
            bench.watch.probeFinished(.accepted)
        }
        #expect(bench.watch.slowSync == .seconds(3))
        #expect(bench.watch.condition == .working)
        bench.run(seconds: 1, probes: .accepted)
        #expect(bench.watch.slowSync == nil)
    }

    @Test func `a paused or starved process does not blame its disk`() {
        var bench = DiskBench()
        bench.activity.isWriting = true
        bench.run(seconds: 0.2, probes: nil)
        for _ in 0..<5 {
            bench.now = bench.now.advanced(by: .seconds(3600))
            bench.run(seconds: 0.2, probes: nil)
        }
        #expect(bench.watch.condition == .working)
    }

    @Test func `a long job that makes progress excuses a late probe`() {
        var bench = DiskBench()
        bench.activity.isWriting = true
        for _ in 0..<100 {
            bench.activity.completedWrites += 1
            bench.run(seconds: 3, probes: nil)
        }
        #expect(bench.watch.condition == .working)
    }

    @Test func `one write that never returns is a stall although probes succeed`() {
        var bench = DiskBench()
        bench.activity.isWriting = true
        bench.run(seconds: 19, probes: .accepted)
        #expect(bench.watch.condition == .working)
        #expect(bench.probes.allSatisfy { $0 == .sync })
        bench.run(seconds: 5, probes: .accepted)
        #expect(bench.watch.condition == .stalled)
        (bench.activity.isWriting, bench.activity.completedWrites) = (false, 1)
        bench.run(seconds: 1.2, probes: .accepted)
        #expect(bench.watch.condition == .working)
    }

    @Test func `only a prompt sync ends a stall`() {
        var bench = DiskBench()
        for _ in 0..<3 {
            bench.run(seconds: 10, probes: nil)
            bench.watch.probeFinished(.accepted)
            #expect(bench.watch.condition == .stalled)
        }
        bench.run(seconds: 0.2, probes: .accepted)
        #expect(bench.watch.condition == .working)
        #expect(bench.watch.stallDuration == .zero && !bench.watch.needsRestart)
    }

    @Test(arguments: [DiskWatch.Outcome.refused, .noInodes])
    func `a refusal lasts until a new process could write`(refusal: DiskWatch.Outcome) {
        var bench = DiskBench()
        bench.run(seconds: 5, probes: refusal)
        bench.run(seconds: 5, probes: .inconclusive)
        #expect(bench.watch.condition == (refusal == .refused ? .readOnly : .working))
        #expect(!bench.watch.needsRestart)
        bench.run(seconds: 1, probes: .accepted)
        #expect(bench.probes.last == .reopen && bench.watch.needsRestart)
    }

    @Test func `a lack of descriptors is no fault of the disk`() {
        var bench = DiskBench()
        bench.run(seconds: 60, probes: .inconclusive)
        #expect(bench.watch.condition == .working && !bench.watch.needsRestart)
    }

    @Test func `a disk that is full on and off has one episode`() {
        var bench = DiskBench()
        for second in 0..<10 {
            bench.activity.isFull = second.isMultiple(of: 2)
            bench.run(seconds: 1, probes: .accepted)
            #expect(bench.watch.isFull)
        }
        bench.run(seconds: 3, probes: .accepted)
        #expect(!bench.watch.isFull)
    }
}
