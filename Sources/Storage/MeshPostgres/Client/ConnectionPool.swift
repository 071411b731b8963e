// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshStore
internal import Synchronization

/// A bounded set of connections, opened on demand.
final class ConnectionPool: Sendable {
    private static let waitSeconds = 30

    let settings: PostgresSettings
    private let permits: DispatchSemaphore
    /// Nil once the pool is closed.
    private let idle = Mutex<[Connection]?>([])

    init(_ settings: PostgresSettings, size: Int) {
        self.settings = settings
        permits = DispatchSemaphore(value: size)
    }

    func withPermit<T>(_ body: () throws -> T) throws -> T {
        guard permits.wait(timeout: .now() + .seconds(Self.waitSeconds)) == .success else {
            throw PostgresFailure(.overloaded, "all connections to the database are in use")
        }
        defer { permits.signal() }
        return try body()
    }

    func takeIdle() -> Connection? { idle.withLock { $0?.popLast() } }

    func connect() throws -> Connection {
        guard idle.withLock({ $0 != nil }) else { throw StoreError.closed }
        return try HostSearch(settings).connect()
    }

    func release(_ connection: Connection) { idle.withLock { $0?.append(connection) } }

    /// Closes the idle connections. After one connection has broken, they probably have too.
    func discardIdle() { idle.withLock { $0?.removeAll() } }

    func close() { idle.withLock { $0 = nil } }
}
