// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshSimulator

/// The second half of `meshsim --content`: runs the simulation of content transfers.
enum TransferRuns {
    /// A transfer takes far longer than a rollout, so only this fraction of the seeds runs one.
    private static let seedsPerRun: Int = 5

    static func run(firstSeed: UInt64, count seedCount: Int, verbose: Bool) throws {
        let count: Int = (seedCount + seedsPerRun - 1) / seedsPerRun
        var reports: [TransferSimulation.Report] = []
        for offset in 0..<UInt64(count) {
            let seed: UInt64 = firstSeed &+ offset
            let report: TransferSimulation.Report = try TransferSimulation(seed: seed).run()
            reports.append(report)
            if verbose { print(report.trace.joined(separator: "\n")) }
            guard let violation = report.violation else { continue }
            print("FAILED content: \(violation)")
            print("  tools/meshsim --content --seed 0x\(String(seed, radix: 16)) --verbose")
        }
        for event in TransferSimulation.Event.allCases {
            print("\(event.rawValue) \(reports.reduce(0) { $0 + $1.counts[event, default: 0] })")
        }
        let wanBytes: Int = reports.reduce(0) { $0 + $1.wanBytes }
        let newBytes: Int = reports.reduce(0) { $0 + $1.newBytes }
        let failures: Int = reports.count { $0.violation != nil }
        print("\(wanBytes) bytes crossed the WAN for \(newBytes) new bytes")
        print("\(count) runs with transfers, \(failures) failed")
        if failures > 0 { throw ExitCode.failure }
    }
}
