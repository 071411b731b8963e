// SPDX-License-Identifier: Apache-2.0

@testable import MeshHTTPServer
import Synchronization
import Testing

/// Records the hosts whose connections were evicted.
private final class EvictionLog: Sendable {
    private let names = Mutex<[String]>([])
    var all: [String] { names.withLock { $0 } }

    func record(_ name: String) { names.withLock { $0.append(name) } }
}

/// Unauthenticated clients must not lock out authenticated ones. The limiter under test has 8 slots
/// for authenticated connections, of which one host may use 4, and a pool of 4 for the others.
@Suite struct `The connection limiter` {
    private let evicted = EvictionLog()

    private func connections(authenticated: Int = 8, anonymous: Int = 4) -> ConnectionLimiter {
        ConnectionLimiter(
            quota: Quota(total: authenticated) {}, anonymousLimit: anonymous, onEviction: {})
    }

    private func connect(
        _ connections: ConnectionLimiter, _ channel: FakeChannel, _ host: Int, isLocal: Bool = false
    ) -> Bool {
        connections.add(ObjectIdentifier(channel), of: "\(host)", isLocal: isLocal) { [evicted] in
            evicted.record("\(host)")
        }
    }

    private final class FakeChannel {}

    @Test func `keeps authenticated connections during a flood of unauthenticated ones`() {
        let connections = connections()
        let app = FakeChannel()
        #expect(connect(connections, app, 1))
        #expect(connections.markAuthenticated(ObjectIdentifier(app)))
        let anonymous = (2..<1000).map { _ in FakeChannel() }
        for (number, channel) in anonymous.enumerated() {
            #expect(connect(connections, channel, number + 2))
        }
        // Of the 998 unauthenticated connections, only 4 fit in the pool.
        #expect(evicted.all.count == 994)
        #expect(!evicted.all.contains("1"))
        // Another app gets in although the unauthenticated pool is full.
        let late = FakeChannel()
        #expect(connect(connections, late, 1000))
        #expect(connections.markAuthenticated(ObjectIdentifier(late)))
        #expect(!evicted.all.contains("1000"))
        // An evicted connection cannot authenticate any more.
        #expect(!connections.markAuthenticated(ObjectIdentifier(anonymous[0])))
    }

    @Test func `evicts from the host with the most connections`() {
        let connections = connections()
        let all = (0..<6).map { _ in FakeChannel() }
        #expect(connect(connections, all[0], 1))
        for channel in all[1...] { #expect(connect(connections, channel, 2)) }
        #expect(evicted.all == ["2", "2"])
        #expect(connections.markAuthenticated(ObjectIdentifier(all[0])))
        #expect(!connections.markAuthenticated(ObjectIdentifier(all[1])))
    }

    @Test func `frees the quota of a closed connection`() {
        let connections = connections()
        for _ in 1...100 {
            let channel = FakeChannel()
            #expect(connect(connections, channel, 1))
            #expect(connections.markAuthenticated(ObjectIdentifier(channel)))
            #expect(connections.markAuthenticated(ObjectIdentifier(channel)))
            connections.remove(ObjectIdentifier(channel))
        }
        // One host gets at most half of the quota of 8.
        let all = (1...5).map { _ in FakeChannel() }
        for (number, channel) in all.enumerated() {
            #expect(connect(connections, channel, 1))
            #expect(connections.markAuthenticated(ObjectIdentifier(channel)) == (number < 4))
        }
        #expect(evicted.all == [])
        // Removing a connection twice, as happens after an eviction, is harmless.
        for channel in all { connections.remove(ObjectIdentifier(channel)) }
        for channel in all { connections.remove(ObjectIdentifier(channel)) }
        #expect(connect(connections, all[0], 1, isLocal: true))
    }

    @Test func `charges a loopback connection to the quota immediately`() {
        let connections = connections()
        let (authenticated, anonymous) = (
            (1...5).map { _ in FakeChannel() }, (1...4).map { _ in FakeChannel() }
        )
        for (number, channel) in authenticated.enumerated() {
            #expect(connect(connections, channel, 1, isLocal: true) == (number < 4))
        }
        for channel in anonymous { #expect(connect(connections, channel, 2)) }
    }
}
