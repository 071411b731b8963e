// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import Synchronization

/// The client of one connection, with what its requests have established so far.
package final class Peer: Sendable {
    /// Nil on a Unix socket.
    package let address: String?
    /// Identifies the client's host: its IPv4 address or IPv6 network. Nil for loopback.
    package let host: String?
    package let isLoopback: Bool
    private let connection: ConnectionLimiter.ID
    private let authenticated = Atomic<Bool>(false)
    private let cacheHits: Atomic<Int> = Atomic(0)
    private let cacheHitPeriod: Atomic<Int> = Atomic(-1)
    private let storedState = Mutex<(any AnyObject & Sendable)?>(nil)

    init(_ remote: SocketAddress?, on connection: ConnectionLimiter.ID) {
        let host: String = ConnectionGuard.host(remote)
        self.host = host == ConnectionGuard.loopback ? nil : host
        self.connection = connection
        address = remote?.ipAddress
        isLoopback = ConnectionLimiter.isLoopback(address ?? "")
    }

    /// What the handler keeps for the next request of this connection.
    package var handlerState: (any AnyObject & Sendable)? {
        get { storedState.withLock { $0 } }
        set { storedState.withLock { $0 = newValue } }
    }

    /// Counts a cached response. Returns and resets the count once per period, and otherwise nil.
    package func countCacheHit(in period: Int) -> Int? {
        cacheHits.wrappingAdd(1, ordering: .relaxed)
        guard cacheHitPeriod.load(ordering: .relaxed) != period else { return nil }
        cacheHitPeriod.store(period, ordering: .relaxed)
        return cacheHits.exchange(0, ordering: .relaxed)
    }

    package var isAuthenticated: Bool { authenticated.load(ordering: .relaxed) }

    /// See `ConnectionLimiter.markAuthenticated`. Success lasts for the whole connection.
    package func markAuthenticated(in connections: ConnectionLimiter) -> Bool {
        if !isAuthenticated, connections.markAuthenticated(connection) {
            authenticated.store(true, ordering: .relaxed)
        }
        return isAuthenticated
    }
}
