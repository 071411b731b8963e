// SPDX-License-Identifier: Apache-2.0

internal import CSQLiteHeap
internal import Glibc
internal import MeshQuery

/// The time and memory that one query or SQL statement may use, on one thread.
///
/// SQLite calls a progress handler only at some jumps of a running statement. The budget is
/// therefore also consulted for each allocation, and by each function that can be slow.
final class WorkBudget {
    private static let queryTime: Duration = .seconds(5)
    private static let queryBytes: Int = 256 << 20
    /// Subqueries can nest an expression far beyond SQLite's limit on its depth. Parts of SQLite
    /// that allocate nothing need several times as much stack as the allocator sees.
    private static let stackBytesMax: Int = 512 << 10

    private let subject: String
    private let time: Duration
    private let allowance: QuerySlots.Allowance
    private let isCancelled: () -> Bool
    private let start: Duration = WorkBudget.read(CLOCK_MONOTONIC_COARSE)
    /// Unlike elapsed time, CPU time does not make a short query look long on a busy machine.
    private let cpuStart: Duration = WorkBudget.read(CLOCK_THREAD_CPUTIME_ID)
    private var lastCheck: timespec = timespec()
    private var bytesUsed: Int = 0
    /// The memory limit of the current phase, which counts from `base`.
    private var memory: (name: String, bytes: Int, base: Int)
    private var isExempt: Bool = false
    private var refusal: (any Error)?

    /// - Parameter subject: what a refusal calls the work.
    init(
        of subject: String, time: Duration, bytes: Int,
        allowance: @escaping QuerySlots.Allowance = { _ in true },
        isCancelled: @escaping () -> Bool = { Task.isCancelled }
    ) {
        self.subject = subject
        self.time = time
        self.allowance = allowance
        self.isCancelled = isCancelled
        memory = ("memory limit", bytes, 0)
    }

    static func forQuery(
        until cancellation: CancellationFlag,
        allowance: @escaping QuerySlots.Allowance = { _ in true }
    ) -> WorkBudget {
        WorkBudget(
            of: "query", time: queryTime, bytes: queryBytes, allowance: allowance,
            isCancelled: { cancellation.hasHappened })
    }

    /// The budget that is being enforced on this thread. The writer and index builds have none.
    static var current: WorkBudget? {
        guard let watcher = mesh_heap_watcher() else { return nil }
        return Unmanaged<WorkBudget>.fromOpaque(watcher).takeUnretainedValue()
    }

    /// - Throws: `QueryError` or `CancellationError` if the budget ran out, even if `body`
    ///   succeeded, because SQLite reports some failed allocations only as missing values.
    func enforce<T>(_ body: () throws -> T) throws -> T {
        if isCancelled() { throw CancellationError() }
        let outer: WorkBudget? = Self.current
        Self.watch(self)
        defer { Self.watch(outer) }
        let value: T
        do { value = try body() } catch { throw refusal ?? error }
        if let refusal { throw refusal }
        return value
    }

    /// Puts another limit on the memory that `body` adds.
    func limiting<T>(to bytes: Int, named name: String, _ body: () throws -> T) rethrows -> T {
        let outer: (name: String, bytes: Int, base: Int) = memory
        memory = (name, bytes, bytesUsed)
        defer { memory = outer }
        return try body()
    }

    /// Lets every allocation in `body` succeed. The store would take a failure for its own fault.
    func exempting<T>(_ body: () throws -> T) rethrows -> T {
        isExempt = true
        defer { isExempt = false }
        return try body()
    }

    func refuse(_ error: any Error) { if refusal == nil { refusal = error } }

    /// This is cheap, because it does more than read the coarse clock only when that has moved.
    func mayContinue() -> Bool {
        guard refusal == nil else { return false }
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC_COARSE, &now)
        if now.tv_nsec == lastCheck.tv_nsec, now.tv_sec == lastCheck.tv_sec { return true }
        lastCheck = now
        if isCancelled() {
            refuse(CancellationError())
        } else if Self.read(CLOCK_MONOTONIC_COARSE) - start > time
            || !allowance(Self.read(CLOCK_THREAD_CPUTIME_ID) - cpuStart)
        {
            exceed("time limit of \(time)")
        }
        return refusal == nil
    }

    private func admit(_ bytes: Int, stack: Int) -> Bool {
        if isExempt { return true }
        bytesUsed += bytes
        if bytes <= 0 { return true }
        if bytesUsed - memory.base > memory.bytes {
            exceed("\(memory.name) of \(memory.bytes >> 20) MiB")
        }
        if stack > Self.stackBytesMax { exceed("limit on nesting") }
        return mayContinue()
    }

    private func exceed(_ limit: String) {
        refuse(QueryError("the \(subject) exceeded its \(limit); simplify it, or add filters"))
    }

    private static func watch(_ budget: WorkBudget?) {
        let address: UnsafeMutableRawPointer? = budget.map {
            Unmanaged.passUnretained($0).toOpaque()
        }
        mesh_heap_watch(address) { watcher, bytes, stack in
            guard let watcher else { return true }
            return Unmanaged<WorkBudget>.fromOpaque(watcher).takeUnretainedValue()
                .admit(bytes, stack: stack)
        }
    }

    private static func read(_ clock: clockid_t) -> Duration {
        var time = timespec()
        clock_gettime(clock, &time)
        return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
    }
}
