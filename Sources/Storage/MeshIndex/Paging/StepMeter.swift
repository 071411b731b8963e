// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Dispatch
internal import Glibc
internal import MeshBasics
internal import MeshSQL

/// Counts the instructions that SQLite runs for a query, and enforces the query's time limit.
final class StepMeter {
    private static let timeLimitNanoseconds: UInt64 = 5_000_000_000
    /// Reading the CPU clock is a system call, so it happens only this often.
    private static let cpuReadNanoseconds: UInt64 = 2_000_000
    /// A longer query has usually filled its connection's cache with pages that it read only once.
    private static let cachedStepsMax: Int = 1_000_000
    private static let resolution = 10
    /// A regular expression can make one step slow, so the clock is read often.
    private static let stepsPerClockRead = 200

    private(set) var steps = 0
    private var limit: Int?
    private var hasTimedOut = false
    private let start: UInt64 = DispatchTime.now().uptimeNanoseconds
    private let cpuStart: Duration = StepMeter.cpuTime
    private var nextCPURead: UInt64 = StepMeter.cpuReadNanoseconds
    private let allowance: QuerySlots.Allowance

    private init(allowance: @escaping QuerySlots.Allowance) { self.allowance = allowance }

    /// Unlike elapsed time, this does not make a short query look long on a busy machine.
    private static var cpuTime: Duration {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }

    /// Beyond the time limit or the allowance, statements in `body` fail with `SQLITE_INTERRUPT`.
    static func measure<T>(
        _ db: Database, allowance: @escaping QuerySlots.Allowance = { _ in true },
        _ body: (StepMeter) throws -> T
    ) rethrows -> T {
        let meter = Unmanaged.passRetained(StepMeter(allowance: allowance))
        sqlite3_progress_handler(
            db.handle, Int32(resolution),
            { pointer in
                guard let pointer else { return 1 }
                return Unmanaged<StepMeter>.fromOpaque(pointer).takeUnretainedValue().tick() ? 0 : 1
            }, meter.toOpaque())
        defer {
            sqlite3_progress_handler(db.handle, 0, nil, nil)
            ReadMeter.count(steps: meter.takeUnretainedValue().steps)
            if meter.takeRetainedValue().steps > cachedStepsMax { db.releaseMemory() }
        }
        return try body(meter.takeUnretainedValue())
    }

    /// Returns nil if `body` exceeds the budget. It must only read, because SQLite rolls back the
    /// transaction of an interrupted write.
    func attempt<T>(budget: Int, _ body: () throws -> T) throws -> T? {
        limit = steps + budget
        defer { limit = nil }
        do { return try body() } catch let error as SQLError
            where error.primaryCode == SQLITE_INTERRUPT && isOverBudget && !hasTimedOut
        {
            return nil
        }
    }

    /// Adds to the budget of the current attempt, if there is one.
    func extendBudget(by steps: Int) { limit? += steps }

    private var isOverBudget: Bool { steps > limit ?? .max }

    /// - Returns: whether the statement may continue.
    private func tick() -> Bool {
        steps += Self.resolution
        if !hasTimedOut, steps.isMultiple(of: Self.stepsPerClockRead) { hasTimedOut = !claimTime() }
        return !hasTimedOut && !isOverBudget
    }

    private func claimTime() -> Bool {
        let elapsed: UInt64 = DispatchTime.now().uptimeNanoseconds - start
        if elapsed < nextCPURead { return true }
        nextCPURead = elapsed + Self.cpuReadNanoseconds
        return elapsed <= Self.timeLimitNanoseconds && allowance(Self.cpuTime - cpuStart)
    }
}
