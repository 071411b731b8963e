// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshSimulator

/// `meshsim --years` and `--days`: runs the long simulation for a range of seeds, on one thread.
struct YearsRuns: ParsableArguments {
    @Option(help: "Run a chain of shops with retention for this many years.")
    var years: Int?
    @Option(help: "The same, for this many days.")
    var days: Int?
    @Option(help: "With --years or --days: the retention period in days.")
    var retain = YearsSimulation.Options().retentionDays
    @Option(help: "With --years or --days: the orders of each shop in a day.")
    var orders = YearsSimulation.Options().ordersPerDay
    @Flag(help: "With --years or --days: suspend the other servers overnight.")
    var suspend = false

    @Option(help: "With --years or --days: a fault to leave out.", transform: Self.fault)
    var without: [YearsSimulation.Fault] = []
    @Option(help: "With --years or --days: a day on which to print what the servers do.")
    var showDay: [Int] = []

    var isRequested: Bool { years != nil || days != nil }

    /// - Parameter keep: Takes the files of each seed; nil if they are not wanted.
    func run(
        firstSeed: UInt64, count: Int, verbose: Bool, keep: (([String: [UInt8]]) -> Void)?
    ) throws {
        var options = try validatedOptions()
        (options.isVerbose, options.keepsFiles) = (verbose, keep != nil)
        var totals: [YearsSimulation.Count: Int] = [:]
        var failures = 0
        for offset in 0..<UInt64(count) {
            let seed = "0x" + String(firstSeed &+ offset, radix: 16)
            let report = YearsSimulation.run(options, seed: firstSeed &+ offset)
            totals.merge(report.counts, uniquingKeysWith: +)
            keep?(Dictionary(uniqueKeysWithValues: report.files.map { ("\(seed)-\($0)", $1) }))
            for (server, sizes) in report.diskUse.sorted(by: { $0.key < $1.key }) {
                print("seed \(seed) \(server): \(Self.describe(sizes))")
            }
            if let failure = report.failure {
                failures += 1
                print("FAILED years: \(failure)")
                print(
                    "  tools/meshsim --days \(options.days) --retain \(retain) --orders \(orders)"
                        + (suspend ? " --suspend" : "")
                        + without.map { " --without \($0)" }.joined() + " --seed \(seed) --verbose")
            }
            fflush(nil)
        }
        for count in YearsSimulation.Count.allCases {
            print("\(count.rawValue) \(totals[count] ?? 0)")
        }
        print("\(count) runs, \(failures) failed")
        if failures > 0 { throw ExitCode.failure }
    }

    private static func fault(_ name: String) throws -> YearsSimulation.Fault {
        guard let fault = YearsSimulation.Fault(rawValue: name) else {
            let names = YearsSimulation.Fault.allCases.map(\.rawValue)
            throw ValidationError("the faults are \(names.joined(separator: ", "))")
        }
        return fault
    }

    private func validatedOptions() throws -> YearsSimulation.Options {
        guard years == nil || days == nil else {
            throw ValidationError("give either --years or --days")
        }
        guard 1...100 ~= years ?? 1, 120...36_500 ~= days ?? 120 else {
            throw ValidationError("a run takes from 120 days to 100 years")
        }
        var options = YearsSimulation.Options()
        options.days = days ?? (years ?? 0) * 365
        guard 8...options.days / 9 ~= retain else {
            throw ValidationError("--retain must be from 8 to \(options.days / 9) for this run")
        }
        guard 1...500 ~= orders else { throw ValidationError("--orders must be from 1 to 500") }
        (options.retentionDays, options.ordersPerDay) = (retain, orders)
        options.suspends = suspend
        (options.omitted, options.verboseDays) = (Set(without), Set(showDay))
        return options
    }

    private static func describe(_ sizes: [Int]) -> String {
        let list = "kB by year " + sizes.map { String($0 / 1000) }.joined(separator: " ")
        guard sizes.count > 3, let last = sizes.last else { return list }
        return list + String(format: "; last / third %.2f", Double(last) / Double(sizes[2]))
    }
}
