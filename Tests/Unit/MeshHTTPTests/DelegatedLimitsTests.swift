// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshCore
import MeshCrypto
import MeshHTTPServer
import MeshReplication
import NIOCore
import NIOHTTP1
import Testing

@testable import MeshHTTP

@Suite struct `The limits of guests` {
    private let rate: DelegatedRate = DelegatedRate()
    private let invitation: AppToken = AppToken(
        name: "door", hash: .zero, expires: 0,
        grants: ["_delegate:w", "orders:a:{name}/", "_content", "_mesh:w"].compactMap {
            AppGrant($0)
        })

    private func guest(_ number: Int) throws -> AppToken {
        let terms = Delegation(
            parent: .zero, site: "s1", name: "g\(number)", grants: [], period: 0..<1,
            limits: .standard)
        let signed = try #require(
            SignedDelegation(terms, key: SigningKey(seed: .zero), mesh: .zero))
        return try #require(AppToken(signed, parent: invitation))
    }

    /// Counts the tokens whose request is admitted, all at one instant.
    private func admitted(
        _ tokens: [AppToken], _ method: HTTPMethod = .GET, host: Int = 1, headers: HTTPHeaders = [:]
    ) throws -> Int {
        var head = HTTPRequestHead(
            version: .http1_1, method: method, uri: "/v1/records/orders/a", headers: headers)
        head.headers.add(name: "Host", value: "localhost")
        let request = try Request(
            head, from: SocketAddress(ipAddress: "192.0.2.\(host)", port: 1),
            on: ObjectIdentifier(Self.self))
        return tokens.count { rate.refusal(of: request, by: $0, at: .uptimeNanoseconds(1)) == nil }
    }

    @Test func `apply to each token, and to an invitation at each host`() throws {
        #expect(try admitted(Array(repeating: guest(0), count: 500)) == 50)
        #expect(try admitted([guest(0), guest(1)], host: 2) == 1)
        for host in 1...2 {
            #expect(try admitted(Array(repeating: invitation, count: 60), host: host) == 50)
        }
    }

    @Test func `do not grow with more tokens or addresses`() throws {
        let guests: [AppToken] = try (0..<210).map(guest)
        #expect(try (1...6).map { try admitted(guests, host: $0) } == [200, 200, 200, 200, 200, 0])
        #expect(Set((guests + [invitation]).map { Access.token($0).account }).count == 1)
    }

    @Test func `charge writes by their size`() throws {
        let guests: [AppToken] = try (0..<30).map(guest)
        #expect(try admitted(guests, .PUT) == 20)
        #expect(try admitted(guests, .PUT, host: 2, headers: ["Content-Length": "2560"]) == 10)
        #expect(try admitted(guests, .PUT, host: 3, headers: ["Transfer-Encoding": "chunked"]) == 2)
    }

    @Test func `close every route that needs a built-in grant`() {
        for route in RouteTable.all where route.permission != .authenticated {
            #expect(throws: (any Error).self, "\(route.title)") {
                try Access.token(invitation).require(route)
            }
        }
    }
}
