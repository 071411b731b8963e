// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Limits connections so that unauthenticated clients cannot lock out authenticated ones.
///
/// A connection counts as authenticated once it presents a token, or from the start on loopback.
/// Authenticated connections share a `Quota`, and the others have a separate, smaller pool. When
/// that pool is full, a new connection evicts the oldest one of the host that has the most. A
/// client that sends its token promptly thus gets in, however many addresses an attacker has.
package final class Connections: Sendable {
    /// Identifies a channel. A remote address is not unique: it may connect to two ports.
    package typealias ID = ObjectIdentifier

    private enum Standing {
        /// The value is the connection's number in order of arrival.
        case stranger(UInt64)
        case known
    }

    private struct Connection {
        let host: String
        var standing: Standing
        let turnAway: @Sendable () -> Void
    }

    private struct State {
        var all: [ID: Connection] = [:]
        var strangers: [String: [UInt64: ID]] = [:]
        var strangerCount = 0
        var entered: UInt64 = 0
    }

    private let known: Allowance
    private let strangersMax: Int
    private let turnedAway: @Sendable () -> Void
    private let state = Mutex(State())

    /// - Parameter onEviction: called for each evicted connection, for metrics.
    package init(known: Allowance, strangers: Int, turnedAway: @escaping @Sendable () -> Void) {
        self.known = known
        strangersMax = strangers
        self.turnedAway = turnedAway
    }

    /// Whether an address is this host's own, including IPv4 loopback on an IPv6 socket.
    package static func isLoopback(_ address: String) -> Bool {
        address == "::1" || address.hasPrefix("127.") || address.hasPrefix("::ffff:127.")
    }

    /// Registers a new connection, or returns false if it exceeds the quota.
    ///
    /// - Parameter close: called if the connection is evicted.
    func enter(
        _ id: ID, of host: String, isKnown: Bool,
        turnAway: @escaping @Sendable () -> Void
    ) -> Bool {
        if isKnown, !known.take(1, for: host) { return false }
        let displaced: (@Sendable () -> Void)? = state.withLock { state in
            state.entered += 1
            let standing = isKnown ? Standing.known : .stranger(state.entered)
            state.all[id] = Connection(host: host, standing: standing, turnAway: turnAway)
            if isKnown { return nil }
            let displaced = state.strangerCount < strangersMax ? nil : Self.displaced(&state)
            state.strangers[host, default: [:]][state.entered] = id
            state.strangerCount += 1
            return displaced
        }
        if let displaced {
            turnedAway()
            displaced()
        }
        return true
    }

    /// Removes the oldest connection of the host that has the most, and returns its `close`.
    private static func displaced(_ state: inout State) -> (@Sendable () -> Void)? {
        let most = state.strangers.values.map(\.count).max() ?? 0
        // If several hosts have that many, the oldest connection of all of them goes.
        let oldest = state.strangers.values.filter { $0.count == most }
            .compactMap { $0.min { $0.key < $1.key } }.min { $0.key < $1.key }
        guard let id = oldest?.value, let connection = state.all.removeValue(forKey: id) else {
            preconditionFailure("a full pool must contain a connection")
        }
        forget(connection, &state)
        return connection.turnAway
    }

    private static func forget(_ connection: Connection, _ state: inout State) {
        guard case .stranger(let number) = connection.standing else { return }
        state.strangers[connection.host]?[number] = nil
        if state.strangers[connection.host]?.isEmpty == true {
            state.strangers[connection.host] = nil
        }
        state.strangerCount -= 1
    }

    /// Moves a connection from the unauthenticated pool to the quota.
    ///
    /// - Returns: false if the quota is exhausted or the connection was already evicted. The
    ///   request must then not run, because the client would not learn its result.
    package func greet(_ id: ID) -> Bool {
        enum Found { case stranger(String), known, gone }
        let found: Found = state.withLock { state in
            guard let connection = state.all[id] else { return .gone }
            if case .known = connection.standing { return .known }
            return .stranger(connection.host)
        }
        switch found {
        case .gone: return false
        case .known: return true
        case .stranger(let host):
            guard known.take(1, for: host) else { return false }
            let standing: Found = state.withLock { state in
                guard let connection = state.all[id] else { return .gone }
                if case .known = connection.standing { return .known }
                Self.forget(connection, &state)
                state.all[id]?.standing = .known
                return .stranger(host)
            }
            // Return the quota if the connection was authenticated or closed concurrently.
            if case .stranger = standing { return true }
            known.give(1, of: host)
            if case .known = standing { return true }
            return false
        }
    }

    func leave(_ id: ID) {
        let wasKnown: String? = state.withLock { state in
            guard let connection = state.all.removeValue(forKey: id) else { return nil }
            Self.forget(connection, &state)
            if case .known = connection.standing { return connection.host }
            return nil
        }
        if let wasKnown { known.give(1, of: wasKnown) }
    }
}
