// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Dispatch
internal import Synchronization

/// Opens up to `limit` equal connections on demand, and lends each to one thread at a time.
final class ConnectionSet: Sendable {
    /// Only the borrower uses `database`, and the set's lock protects `mustReleaseMemory`.
    private final class Slot: @unchecked Sendable {
        let database: Database
        var mustReleaseMemory: Bool = false

        init(_ database: Database) { self.database = database }
    }

    private struct State {
        var all: [Slot] = []
        /// The last one to return is lent first, because its caches are warm.
        var idle: [Slot] = []
        var isClosed: Bool = false
    }

    private let path: String
    private let options: Database.Options
    private let limit: Int
    private let permits: DispatchSemaphore
    private let state = Mutex(State())

    init(path: String, options: Database.Options, limit: Int) {
        (self.path, self.options, self.limit) = (path, options, limit)
        permits = DispatchSemaphore(value: limit)
    }

    func lend<T>(_ body: (Database) throws -> T) throws -> T {
        permits.wait()
        defer { permits.signal() }
        let slot: Slot = try take()
        defer { giveBack(slot) }
        return try body(slot.database)
    }

    func openAll() throws {
        func hold(_ count: Int) throws { if count > 0 { try lend { _ in try hold(count - 1) } } }
        try hold(limit)
    }

    func interrupt() {
        state.withLock { for slot in $0.all { sqlite3_interrupt(slot.database.handle) } }
    }

    func releaseMemory() {
        state.withLock { state in
            for slot in state.all { slot.mustReleaseMemory = true }
            state.idle.forEach(Self.releaseMemoryIfDue)
        }
    }

    /// Refuses new loans, waits for the current ones, and hands the connections over.
    func drain() -> [Database] {
        if state.withLock({ exchange(&$0.isClosed, with: true) }) { return [] }
        for _ in 0..<limit { permits.wait() }
        defer { for _ in 0..<limit { permits.signal() } }
        let slots: [Slot] = state.withLock { exchange(&$0, with: State(isClosed: true)).all }
        return slots.map { $0.database }
    }

    private func take() throws -> Slot {
        let idle: Slot? = try state.withLock { state in
            if state.isClosed { throw options.mapError(.closed) }
            return state.idle.popLast()
        }
        if let idle { return idle }
        let slot = Slot(try Database(path: path, options: options))
        state.withLock { $0.all.append(slot) }
        return slot
    }

    private func giveBack(_ slot: Slot) {
        state.withLock { state in
            Self.releaseMemoryIfDue(slot)
            state.idle.append(slot)
        }
    }

    private static func releaseMemoryIfDue(_ slot: Slot) {
        if exchange(&slot.mustReleaseMemory, with: false) { slot.database.releaseMemory() }
    }
}
