// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshBasics
internal import MeshSQL

/// Counts the instructions that SQLite runs for a query, within the query's `WorkBudget`.
final class StepMeter {
    /// A longer query has usually filled its connection's cache with pages that it read only once.
    private static let cachedStepsMax: Int = 1_000_000
    private static let resolution = 10

    let budget: WorkBudget
    private(set) var steps = 0
    private var limit: Int?

    private init(_ budget: WorkBudget) { self.budget = budget }

    static func measure<T>(
        _ db: Database, within budget: WorkBudget, _ body: (StepMeter) throws -> T
    ) throws -> T {
        let meter = Unmanaged.passRetained(StepMeter(budget))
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
        return try budget.enforce { try body(meter.takeUnretainedValue()) }
    }

    /// Returns nil if `body` exceeds the budget. It must only read, because SQLite rolls back the
    /// transaction of an interrupted write.
    func attempt<T>(budget: Int, _ body: () throws -> T) throws -> T? {
        limit = steps + budget
        defer { limit = nil }
        do { return try body() } catch let error as SQLError
            where error.primaryCode == SQLITE_INTERRUPT && isOverBudget && self.budget.mayContinue()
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
        return budget.mayContinue() && !isOverBudget
    }
}
