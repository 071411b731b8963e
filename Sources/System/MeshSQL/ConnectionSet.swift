// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Dispatch
internal import Synchronization

/// Opens up to `limit` equal connections on demand, and lends each to one thread at a time.
final class ConnectionSet: Sendable {
    private struct State {
        var all: [Connection] = []
        /// The most recently returned connection is lent first, because its caches are warm.
        var idle: [Connection] = []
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
        let connection: Connection = try take()
        defer { giveBack(connection) }
        return try body(Database(borrowing: connection))
    }

    func openAll() throws {
        func hold(_ count: Int) throws { if count > 0 { try lend { _ in try hold(count - 1) } } }
        try hold(limit)
    }

    func interrupt() {
        state.withLock { for connection in $0.all { sqlite3_interrupt(connection.handle) } }
    }

    func releaseMemory() {
        state.withLock { state in
            for connection in state.all {
                connection.mustReleaseMemory.store(true, ordering: .relaxed)
            }
            state.idle.forEach(Self.releaseMemoryIfDue)
        }
    }

    /// Refuses new loans, waits for the current ones, and hands the connections over.
    func drain() -> [Connection] {
        if state.withLock({ exchange(&$0.isClosed, with: true) }) { return [] }
        for _ in 0..<limit { permits.wait() }
        defer { for _ in 0..<limit { permits.signal() } }
        return state.withLock { exchange(&$0, with: State(isClosed: true)).all }
    }

    private func take() throws -> Connection {
        let idle: Connection? = try state.withLock { state in
            if state.isClosed { throw options.mapError(.closed) }
            return state.idle.popLast()
        }
        if let idle { return idle }
        let connection = try Database(path: path, options: options).connection
        state.withLock { $0.all.append(connection) }
        return connection
    }

    private func giveBack(_ connection: Connection) {
        state.withLock { state in
            Self.releaseMemoryIfDue(connection)
            state.idle.append(connection)
        }
    }

    private static func releaseMemoryIfDue(_ connection: Connection) {
        if connection.mustReleaseMemory.exchange(false, ordering: .relaxed) {
            sqlite3_db_release_memory(connection.handle)
        }
    }
}
