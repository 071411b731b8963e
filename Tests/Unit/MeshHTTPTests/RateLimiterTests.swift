// SPDX-License-Identifier: Apache-2.0

import MeshHTTPServer
import NIOCore
import Testing

/// The limiter under test allows each client 10 requests per second, and tracks 2 clients
/// separately. Any further clients share one allowance.
@Suite struct `A rate limiter` {
    private let limiter = RateLimiter<Int>(perSecond: 10, capacity: 2)

    /// How many of 100 simultaneous requests are admitted.
    private func burst(of client: Int, atMilliseconds time: UInt64) -> Int {
        (0..<100).count { _ in limiter.admits(client, at: .uptimeNanoseconds(time * 1_000_000)) }
    }

    @Test func `admits one second's requests at once, and then its rate`() {
        // After the first 10, the allowance grows by one request per 100 ms, up to 10.
        #expect(
            [0, 99, 100, 600, 60_000].map { burst(of: 1, atMilliseconds: $0) } == [10, 0, 1, 5, 10])
    }

    @Test func `shares one allowance beyond its capacity, until clients fall idle`() {
        // Client 3 uses up the allowance that it shares with client 4. After a second, clients 1
        // and 2 are idle, so clients 3 and 4 are tracked separately.
        #expect([1, 2, 3, 4].map { burst(of: $0, atMilliseconds: 0) } == [10, 10, 10, 0])
        #expect([3, 4].map { burst(of: $0, atMilliseconds: 1000) } == [10, 10])
    }
}
