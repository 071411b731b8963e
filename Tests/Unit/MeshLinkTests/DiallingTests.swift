// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshLink
import Testing

/// Tests how `DialHistory` adapts to earlier dials, and how an HTTP proxy's response is parsed.
@Suite struct Dialling {
    private let address = Address(host: "centre.test", port: 7374)!

    @Test func `waits longer after timeouts and remembers a slow path`() {
        var history = DialHistory()
        // The timeout cycles through 1, 2, 2 and 4 times the base.
        for seconds in [2, 4, 4, 8, 2] {
            #expect(history.timeout(for: address, base: .seconds(2)) == .seconds(seconds))
            history.timedOut(address)
        }
        // After a success, the timeout is at least twice the time that the connection took, up to
        // four times the base.
        history.connected(address, at: address, after: .seconds(3))
        #expect(history.timeout(for: address, base: .seconds(2)) == .seconds(6))
    }

    /// A stall may mean that the path drops large packets. The TCP segment size then falls to 960
    /// bytes (reduced), or to 536 (minimal) for one attempt.
    @Test func `uses minimal segments only when reduced ones carried nothing`() {
        var history = DialHistory()
        #expect(history.segmentSize(for: address, isOnLAN: true) == nil)
        var routed = DialHistory()
        #expect(routed.segmentSize(for: address, isOnLAN: false) == 960)
        for (bytes, size) in [(0, 960), (50_000, 960), (0, 536), (0, 960)] {
            history.stalled(address, after: .seconds(25), bytesDelivered: bytes)
            #expect(history.segmentSize(for: address, isOnLAN: true) == size)
        }
    }

    @Test func `takes turns among the addresses of a name`() {
        var history = DialHistory()
        let targets: [Address] = (1...3).compactMap { Address(host: "10.0.0.\($0)", port: 7374) }
        for expected in targets + targets {
            #expect(history.ordered(targets, for: address).first == expected)
            history.connected(address, at: expected, after: .zero)
        }
        #expect(history.ordered([targets[1]], for: address) == [targets[1]])
    }

    @Test(arguments: [
        "HTTP/1.0 200\n\n", "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nVia: x\r\n\r\n",
    ])
    func `reads a proxy response split at any byte`(response: String) throws {
        let bytes = Array(response.utf8)
        for split in bytes.indices {
            var handshake = ProxyHandshake(to: address, credentials: nil)
            let early = try handshake.receive(Array(bytes[..<split]))
            let rest = try handshake.receive(Array(bytes[split...]) + [7])
            #expect(early == nil && rest == [7])
        }
    }

    @Test func `names what is wrong with a proxy response`() {
        let cases = [
            "SSH-2.0-OpenSSH\r\n": "its response is not HTTP",
            "HTTP/1.1 502 Bad Gateway\r\n": "it could not open the tunnel (HTTP 502)",
            String(repeating: "x", count: 20_000): "its response header exceeds 16384 bytes",
        ]
        for (response, cause) in cases {
            var handshake = ProxyHandshake(to: address, credentials: nil)
            #expect(throws: DialError(cause)) { try handshake.receive(Array(response.utf8)) }
        }
    }
}
