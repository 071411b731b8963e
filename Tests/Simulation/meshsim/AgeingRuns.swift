// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshSimulator

/// `meshsim --cinemas`: prints what the servers of a chain cost in year two and in the last year.
struct AgeingRuns: ParsableArguments {
    private static let ratioMax: Double = 1.2
    /// One is only a part of the memory, and the other is a single timing.
    private static let unjudged: Set<AgeingBenchmark.Cost> = [.memoryBesideSQLite, .fillCPU]

    @Option(help: "Measure how this many cinemas and their centre age in --years (default 5).")
    var cinemas: Int?
    @Option(help: "With --cinemas: the seats that each opens on a simulated day.")
    var seats: Int = AgeingBenchmark.Options().seats
    @Option(help: "With --cinemas: the reboots of each of their servers in a year.")
    var reboots: Int = AgeingBenchmark.Options().reboots
    @Option(help: "With --cinemas: the simulated days of a year (default: one for each reboot).")
    var workdays: Int?

    /// - Parameter keep: Takes the files of each measured server.
    func run(cinemas: Int, years: Int?, seed: UInt64, keep: ([String: [UInt8]]) -> Void) throws {
        var options = AgeingBenchmark.Options()
        options.cinemas = cinemas
        options.years = years ?? options.years
        options.seats = seats
        options.reboots = reboots
        options.days = workdays ?? reboots
        guard 1...1000 ~= cinemas, 2...100 ~= options.years, 4...999 ~= seats, 1...365 ~= reboots
        else {
            throw ValidationError(
                "give 1 to 1000 cinemas, 2 to 100 years, 4 to 999 seats and 1 to 365 reboots")
        }
        guard options.days > 0, reboots.isMultiple(of: options.days),
            seats >= 4 * reboots / options.days
        else {
            throw ValidationError(
                "give the same number of reboots for each day, and at least 4 seats for each")
        }
        var failures: [String] = []
        var first: [String: AgeingBenchmark.Measurement] = [:]
        try AgeingBenchmark.run(options, seed: seed, usage: ProcessUsage()) { measurement in
            let name = "year\(measurement.year)-\(measurement.server)"
            for (file, bytes) in measurement.files { keep(["\(name)-\(file)": bytes]) }
            for cost in AgeingBenchmark.Cost.allCases {
                let value: Int = measurement.costs[cost] ?? 0
                var line = "\(name) \(cost.rawValue): \(value)"
                if let earlier = first[measurement.server]?.costs[cost] {
                    let ratio = Double(value) / Double(earlier)
                    line += String(format: " (%.2f times year 2)", ratio)
                    if ratio > Self.ratioMax, !Self.unjudged.contains(cost) {
                        failures.append(line)
                    }
                }
                print(line)
            }
            fflush(nil)
            if measurement.hasExpiredSeat { failures.append("\(name) has an expired seat") }
            if measurement.year == 2 { first[measurement.server] = measurement }
        }
        for failure in failures { print("FAILED \(failure)") }
        if !failures.isEmpty { throw ExitCode.failure }
    }
}
