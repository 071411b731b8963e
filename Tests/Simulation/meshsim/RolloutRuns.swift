// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshSimulator

/// `meshsim --content`: runs the content rollout simulation for a range of seeds.
enum RolloutRuns {
    static func run(firstSeed: UInt64, count: Int, verbose: Bool) throws {
        var totals: [RolloutSimulation.Event: Int] = [:]
        var failures = 0
        for offset in 0..<UInt64(count) {
            let seed = firstSeed &+ offset
            let report = RolloutSimulation(seed: seed).run()
            totals.merge(report.counts) { $0 + $1 }
            if verbose { print(report.trace.joined(separator: "\n")) }
            guard let violation = report.violation else { continue }
            failures += 1
            print("FAILED content: \(violation)")
            print("  tools/meshsim --content --seed 0x\(String(seed, radix: 16)) --verbose")
        }
        for event in RolloutSimulation.Event.allCases {
            print("\(event.rawValue) \(totals[event] ?? 0)")
        }
        print("\(count) runs, \(failures) failed")
        if failures > 0 { throw ExitCode.failure }
    }
}
