// SPDX-License-Identifier: Apache-2.0

import MeshCrypto
import Testing

@testable import MeshSimulator

/// Runs the seeded simulation of content rollouts, in which sites activate a new version of some
/// files in stages, under random faults.
@Suite struct `The rollout simulation` {
    @Test func `holds its invariants and exercises every event`() throws {
        try Sodium.start()
        var seen: Set<RolloutSimulation.Event> = []
        for seed in UInt64(1)...10 {
            let report = RolloutSimulation(seed: seed).run()
            #expect(report.violation == nil, "seed \(seed)")
            seen.formUnion(report.counts.keys)
        }
        #expect(seen == Set(RolloutSimulation.Event.allCases))
    }

    @Test func `gives the same trace for the same seed`() throws {
        try Sodium.start()
        #expect(RolloutSimulation(seed: 7).run().trace == RolloutSimulation(seed: 7).run().trace)
    }
}

/// Feeds scripted histories to that simulation's invariant checker, to show that it detects bugs.
@Suite struct `The rollout checker` {
    /// Returns the violation that `history` causes, or "none".
    ///
    /// At the start, server `a` serves the healthy version 2. Version 4 is due at minute 10, for
    /// `a` in stage 0 and for `b` in stage 1. The `at:` arguments are seconds.
    private func violation(_ history: (inout RolloutChecker) -> Void) -> String {
        var checker = RolloutChecker()
        checker.joined("a", site: "s1", hasProbe: true)
        checker.joined("b", site: "s2", hasProbe: true)
        checker.published(2, .init(files: 2, minute: 0, stages: [:], stageCount: 0, holdSeconds: 0))
        checker.published(
            4, .init(files: 4, minute: 10, stages: ["s2": 1], stageCount: 2, holdSeconds: 30))
        checker.served("a", 2, minute: 1, at: 0)
        checker.probed("a", 2, passed: true, at: 1)
        checker.reported("a", active: 2, isHealthy: true)
        history(&checker)
        return checker.violation ?? "none"
    }

    @Test func `finds early activations, deleted files and unjustified decisions`() {
        #expect(violation { $0.served("a", 4, minute: 10, at: 600) } == "none")
        #expect(violation { $0.served("a", 4, minute: 9, at: 540) }.contains("before its time"))
        #expect(violation { $0.served("b", 4, minute: 10, at: 600) }.contains("before its stage"))
        #expect(violation { $0.checkDisk("a", servedFiles: 2, stored: [4]) }.contains("lacks"))
        #expect(violation { $0.stageOpened(1, of: 4, at: 900) }.contains("hold time"))
        #expect(violation { $0.rolloutHalted(4) }.contains("no server rejected"))
    }

    @Test func `finds servers and stages that are stuck`() {
        #expect(violation { $0.checkSettled("a", minute: 5, stored: [2, 4]) } == "none")
        #expect(violation { $0.checkSettled("a", minute: 5, stored: [2]) }.contains("in advance"))
        #expect(
            violation { $0.checkSettled("a", minute: 20, stored: [2]) }.contains("never activated"))
        #expect(violation { $0.checkStages(minute: 20) }.contains("neither opened"))
    }

    @Test func `requires an empty stage to last the hold time, and then to end`() {
        func outcome(opening seconds: Double?) -> String {
            violation { checker in
                let release = RolloutChecker.Publication(
                    files: 6, minute: 0, stages: ["s1": 1, "s2": 1], stageCount: 2, holdSeconds: 30)
                checker.published(6, release, at: 100)
                if let seconds { checker.stageOpened(1, of: 6, at: seconds) }
                checker.checkStages(minute: 20)
            }
        }
        #expect(outcome(opening: 130) == "none")
        #expect(outcome(opening: 129).contains("hold time"))
        #expect(outcome(opening: nil).contains("neither opened"))
    }

    @Test(arguments: [4, 5]) func `allows a revert only after five failed probes`(failures: Int) {
        let found = violation { checker in
            checker.served("a", 4, minute: 10, at: 600)
            for _ in 0..<failures { checker.probed("a", 4, passed: false, at: 601) }
            checker.served("a", 2, minute: 10, at: 610)
        }
        #expect((found == "none") == (failures == 5))
    }
}
