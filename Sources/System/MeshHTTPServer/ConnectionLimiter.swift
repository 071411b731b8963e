// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Limits connections so that unauthenticated clients cannot lock out authenticated ones.
///
/// A connection counts as authenticated once it presents a token, or from the start on loopback.
/// Authenticated connections share a `Quota`, and the others have a separate, smaller pool. When
/// that pool is full, a new connection evicts the oldest one of the host that has the most. A
/// client that sends its token promptly thus gets in, however many addresses an attacker has.
package final class ConnectionLimiter: Sendable {
    /// Identifies a channel. A remote address is not unique: it may connect to two ports.
    package typealias ID = ObjectIdentifier

    private enum Status {
        /// The value is the connection's number in order of arrival.
        case anonymous(UInt64)
        case authenticated
    }

    private struct Connection {
        let host: String
        var status: Status
        let close: @Sendable () -> Void
    }

    private struct State {
        var all: [ID: Connection] = [:]
        var anonymousByHost: [String: [UInt64: ID]] = [:]
        var anonymousCount = 0
        var arrivals: UInt64 = 0
    }

    private let quota: Quota
    private let anonymousMax: Int
    private let onEviction: @Sendable () -> Void
    private let state = Mutex(State())

    package init(quota: Quota, anonymousLimit: Int, onEviction: @escaping @Sendable () -> Void) {
        self.quota = quota
        anonymousMax = anonymousLimit
        self.onEviction = onEviction
    }

    /// Whether an address is this host's own, including IPv4 loopback on an IPv6 socket.
    package static func isLoopback(_ address: String) -> Bool {
        address == "::1" || address.hasPrefix("127.") || address.hasPrefix("::ffff:127.")
    }

    /// Registers a new connection, or returns false if it exceeds the quota.
    ///
    /// - Parameter close: called if the connection is evicted.
    func add(
        _ id: ID, of host: String, isLocal: Bool,
        close: @escaping @Sendable () -> Void
    ) -> Bool {
        if isLocal, !quota.acquire(1, for: host) { return false }
        let closeEvicted: (@Sendable () -> Void)? = state.withLock { state in
            state.arrivals += 1
            let status = isLocal ? Status.authenticated : .anonymous(state.arrivals)
            state.all[id] = Connection(host: host, status: status, close: close)
            if isLocal { return nil }
            let closeEvicted = state.anonymousCount < anonymousMax ? nil : Self.evict(&state)
            state.anonymousByHost[host, default: [:]][state.arrivals] = id
            state.anonymousCount += 1
            return closeEvicted
        }
        if let closeEvicted {
            onEviction()
            closeEvicted()
        }
        return true
    }

    /// Removes the oldest connection of the host that has the most, and returns its `close`.
    private static func evict(_ state: inout State) -> (@Sendable () -> Void)? {
        let most = state.anonymousByHost.values.map(\.count).max() ?? 0
        // If several hosts have that many, the oldest connection of all of them goes.
        let oldest = state.anonymousByHost.values.filter { $0.count == most }
            .compactMap { $0.min { $0.key < $1.key } }.min { $0.key < $1.key }
        guard let id = oldest?.value, let connection = state.all.removeValue(forKey: id) else {
            preconditionFailure("a full pool must contain a connection")
        }
        removeFromPool(connection, &state)
        return connection.close
    }

    private static func removeFromPool(_ connection: Connection, _ state: inout State) {
        guard case .anonymous(let number) = connection.status else { return }
        state.anonymousByHost[connection.host]?[number] = nil
        if state.anonymousByHost[connection.host]?.isEmpty == true {
            state.anonymousByHost[connection.host] = nil
        }
        state.anonymousCount -= 1
    }

    /// Moves a connection from the unauthenticated pool to the quota.
    ///
    /// - Returns: false if the quota is exhausted or the connection was already evicted. The
    ///   request must then not run, because the client would not learn its result.
    package func markAuthenticated(_ id: ID) -> Bool {
        guard let found: Connection = state.withLock({ $0.all[id] }) else { return false }
        if case .authenticated = found.status { return true }
        guard quota.acquire(1, for: found.host) else { return false }
        let previous: Status? = state.withLock { state in
            guard let connection = state.all[id] else { return nil }
            Self.removeFromPool(connection, &state)
            state.all[id]?.status = .authenticated
            return connection.status
        }
        // Return the quota if the connection was authenticated or closed concurrently.
        if case .anonymous = previous { return true }
        quota.release(1, of: found.host)
        return previous != nil
    }

    func remove(_ id: ID) {
        let chargedHost: String? = state.withLock { state in
            guard let connection = state.all.removeValue(forKey: id) else { return nil }
            Self.removeFromPool(connection, &state)
            if case .authenticated = connection.status { return connection.host }
            return nil
        }
        if let chargedHost { quota.release(1, of: chargedHost) }
    }
}
