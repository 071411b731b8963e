// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshCrypto
import MeshSimulator
import Synchronization

/// The simulator's command line.
///
/// It runs scenarios on two threads, and repeats every 25th seed to check that runs are
/// deterministic.
@main
struct MeshSim: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "meshsim",
        abstract:
            "Run scenarios in the simulator; a failing seed prints the command that replays it.")

    @Argument(help: "The scenario files to run.")
    var scenarios: [String] = []
    @Option(help: "The folder of scenarios.")
    var folder = "cluster/scenarios"
    @Option(help: "The first seed, as 0x….", transform: Self.number)
    var seed: UInt64 = 1
    @Option(help: "The number of seeds for each scenario.")
    var seeds = 1
    @Flag(help: "Run the scenario that mixes all faults at random.")
    var mix = false
    @Flag(help: "Content: rollouts with stages and probes, and transfers of real files.")
    var content = false
    @Flag(help: "Every scenario, and 400 seeds of the full mix.")
    var all = false
    @Option(help: "Measure the cost of membership at these comma-separated site sizes.")
    var site: String?
    @Option(help: "With --site: drop this fraction of packets, and count false alarms.")
    var loss: Double?
    @Option(help: "With --loss: the number of simulated hours.") var hours = 24
    @Flag(help: "Print every event.")
    var verbose = false
    @Flag(help: "Print hashes of each run's events and final disks, to compare runs.")
    var trace = false
    @Option(help: "Save the servers' disks in this folder after a failed run.")
    var keep: String?
    @Option(help: "Fail if more than this percentage of the bounded increments is exempt.")
    var exemptMax: Int = 10
    @OptionGroup var years: YearsRuns
    @OptionGroup var ageing: AgeingRuns

    private struct Job: Sendable {
        let scenario: Scenario
        let seed: UInt64
        let checksDeterminism: Bool
    }

    private static func number(_ text: String) throws -> UInt64 {
        let digits = text.hasPrefix("0x") ? String(text.dropFirst(2)) : nil
        guard let number = digits.flatMap({ UInt64($0, radix: 16) }) ?? UInt64(text) else {
            throw ValidationError("'\(text)' is not a number")
        }
        return number
    }

    func run() throws {
        guard seeds > 0 else { throw ValidationError("--seeds must be at least 1") }
        try DeterministicHashing.enable()
        try Sodium.start()
        if content {
            try RolloutRuns.run(firstSeed: seed, count: seeds, verbose: verbose)
            return try TransferRuns.run(firstSeed: seed, count: seeds, verbose: verbose)
        }
        if let cinemas = ageing.cinemas {
            return try ageing.run(cinemas: cinemas, years: years.years, seed: seed) { files in
                if let keep { Self.save(files, in: keep) }
            }
        }
        if years.isRequested {
            return try years.run(
                firstSeed: seed, count: seeds, verbose: verbose,
                keep: keep.map { folder in { Self.save($0, in: folder) } })
        }
        if let site { return try showSites(site) }
        let jobs = try jobs()
        let begin = ContinuousClock.now
        let next = Atomic<Int>(0)
        let reports = Mutex<[(Job, Simulation.Report)]>([])
        let verbose = verbose
        DispatchQueue.concurrentPerform(iterations: verbose ? 1 : 2) { _ in
            while true {
                let index = next.add(1, ordering: .relaxed).oldValue
                guard index < jobs.count else { return }
                let report = Self.perform(jobs[index], verbose)
                reports.withLock { $0.append((jobs[index], report)) }
            }
        }
        let elapsed = ContinuousClock.now - begin
        let finished = reports.withLock { $0 }
        if trace { Self.printTraces(finished) }
        if trace || verbose { Self.printExemptions(finished) }
        try summarise(finished, elapsed)
    }

    private static func printTraces(_ reports: [(Job, Simulation.Report)]) {
        let lines = reports.map { job, report in
            "trace \(job.scenario.name) 0x\(String(job.seed, radix: 16)): "
                + "events \(String(report.trace, radix: 16)), disks \(report.diskHash), "
                + "forks \(report.marks[.forked] ?? 0), incidents \(report.incidents.sorted())"
        }
        for line in lines.sorted() { print(line) }
    }

    private static func printExemptions(_ reports: [(Job, Simulation.Report)]) {
        let lines: [String] = reports.map { job, report in
            "exempt \(job.scenario.name) 0x\(String(job.seed, radix: 16)): "
                + "\(ExemptionSummary(reports: [report]))"
        }
        for line in lines.sorted() { print(line) }
    }

    private func showSites(_ list: String) throws {
        let sizes = list.split(separator: ",").compactMap { Int($0) }.filter { 3...2000 ~= $0 }
        guard sizes.count == list.split(separator: ",").count else {
            throw ValidationError("--site takes numbers from 3 to 2000")
        }
        guard let loss else { return try SiteScaling.show(sizes, seed: seed) }
        let (seed, hours) = (seed, hours)
        let jobs = sizes.flatMap { size in (0..<UInt64(seeds)).map { (size, seed &+ $0) } }
        let falseAlarms = Mutex(0 as UInt64)
        DispatchQueue.concurrentPerform(iterations: jobs.count) { index in
            let (size, seed) = jobs[index]
            let count = SiteScaling.countFalseAlarms(size, loss: loss, hours: hours, seed: seed)
            falseAlarms.withLock { $0 += count }
            if count > 0 { print("seed 0x\(String(seed, radix: 16)) of \(size): \(count)") }
        }
        let count = falseAlarms.withLock { $0 }
        print(
            "\(jobs.count) runs of \(hours) h with \(Int(loss * 100)) % lost: "
                + "\(count) times a live server was declared unreachable")
        if count > 0 { throw ExitCode.failure }
    }

    private func jobs() throws -> [Job] {
        var files = scenarios
        if all {
            files = try FileManager.default.contentsOfDirectory(atPath: folder)
                .filter { $0.hasSuffix(".scenario") }.sorted().map { "\(folder)/\($0)" }
        } else if mix {
            files.append("\(folder)/mix.scenario")
        }
        if files.isEmpty { throw ValidationError("name a scenario, or --mix, or --all") }
        var jobs: [Job] = []
        for file in files {
            guard let text = try? String(contentsOfFile: file, encoding: .utf8) else {
                throw ValidationError("\(file) cannot be read")
            }
            let name = URL(fileURLWithPath: file).deletingPathExtension().lastPathComponent
            let scenario: Scenario
            do { scenario = try Scenario(name: name, text: text) } catch {
                throw ValidationError("\(file): \(error)")
            }
            let count = all ? (name == "mix" ? 400 : 5) : seeds
            for index in 0..<UInt64(count) {
                jobs.append(
                    Job(scenario: scenario, seed: seed &+ index, checksDeterminism: index % 25 == 0)
                )
            }
        }
        return jobs
    }

    private static func save(_ disks: [String: [UInt8]], in folder: String) {
        do {
            try FileManager.default.createDirectory(
                atPath: folder, withIntermediateDirectories: true)
            for (name, bytes) in disks {
                try Data(bytes).write(to: URL(filePath: "\(folder)/\(name)"))
            }
        } catch { print("cannot keep the disks in \(folder): \(error)") }
    }

    private static func perform(_ job: Job, _ verbose: Bool) -> Simulation.Report {
        let simulation = Simulation(job.scenario, seed: job.seed)
        simulation.isVerbose = verbose
        var report = simulation.run()
        guard job.checksDeterminism, report.failure == nil else { return report }
        let replay = Simulation(job.scenario, seed: job.seed).run()
        if replay.trace != report.trace {
            report.failure = "one seed gave two traces"
        } else if replay.diskHash != report.diskHash {
            report.failure = "one seed gave two disk images"
        }
        return report
    }

    private func summarise(_ reports: [(Job, Simulation.Report)], _ elapsed: Duration) throws {
        var marks: [CoverageMark: Int] = [:]
        for (_, report) in reports {
            for (mark, count) in report.marks { marks[mark, default: 0] += count }
        }
        let failures = reports.filter { $0.1.failure != nil }.sorted { $0.0.seed < $1.0.seed }
        for (job, report) in failures {
            if let keep { Self.save(report.disks, in: keep) }
            print("FAILED \(job.scenario.name): \(report.failure ?? "")")
            print(
                "  tools/meshsim \(folder)/\(job.scenario.name).scenario"
                    + " --seed 0x\(String(job.seed, radix: 16)) --verbose")
        }
        let passed = reports.map(\.1).filter { $0.failure == nil }
        let rounds = passed.map(\.rounds).sorted()
        func percentile(_ fraction: Double) -> String {
            guard let last = rounds.last else { return "-" }
            let index = Int(Double(rounds.count) * fraction)
            return String(format: "%.1f", index < rounds.count ? rounds[index] : last)
        }
        for mark in CoverageMark.allCases {
            let name = mark.rawValue.padding(toLength: 20, withPad: " ", startingAt: 0)
            print("\(name) \(marks[mark] ?? 0)")
        }
        print("exempt: \(ExemptionSummary(reports: passed))")
        let late = reports.filter {
            $0.1.failure == nil && $0.1.rounds > Self.roundsMax($0.1.nodes)
        }
        .sorted { $0.0.seed < $1.0.seed }
        let missing =
            CoverageMark.allCases.filter { marks[$0] == nil }.map(\.rawValue)
            + Set(Lie.allCases).subtracting(passed.flatMap(\.lies)).map { "lie \($0)" }
        print(
            "\(reports.count) runs, \(failures.count) failed; \(passed.reduce(0) { $0 + $1.steps }) steps, "
                + "\(passed.reduce(0) { $0 + $1.acknowledged }) acknowledged writes; rounds to heal: median "
                + "\(percentile(0.5)), 99 % \(percentile(0.99)), most \(percentile(1)); later than 2⌈log₂N⌉+4: \(late.count); "
                + "\(elapsed.components.seconds) s")
        if !failures.isEmpty { throw ExitCode.failure }
        if ExemptionSummary(reports: passed).exceeds(percent: exemptMax) {
            print("FAILED: more than \(exemptMax) % of the bounded increments are exempt")
            throw ExitCode.failure
        }
        if all, !missing.isEmpty {
            print("FAILED: never reached: \(missing.joined(separator: ", "))")
            throw ExitCode.failure
        }
        for (job, report) in late {
            print(
                "LATE \(job.scenario.name): \(report.rounds) rounds for \(report.nodes) servers, "
                    + "seed 0x\(String(job.seed, radix: 16))")
        }
        if late.count * 1000 > passed.count {
            print("FAILED: more than one run in a thousand healed late")
            throw ExitCode.failure
        }
    }

    private static func roundsMax(_ nodes: Int) -> Double {
        2 * log2(Double(max(nodes, 2))).rounded(.up) + 4
    }
}
