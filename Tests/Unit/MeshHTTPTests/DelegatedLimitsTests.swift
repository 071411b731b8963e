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

    private func request(
        _ method: HTTPMethod = .GET, _ path: String = "/v1/records/orders/a", host: Int = 1,
        headers: HTTPHeaders = [:], body: String = ""
    ) throws -> Request {
        var head = HTTPRequestHead(version: .http1_1, method: method, uri: path, headers: headers)
        head.headers.add(name: "Host", value: "localhost")
        var request = try Request(
            head, from: SocketAddress(ipAddress: "192.0.2.\(host)", port: 1),
            on: ObjectIdentifier(Self.self))
        request.body = Array(body.utf8)
        return request
    }

    /// Counts the tokens whose request is admitted, all at one instant.
    private func admitted(_ tokens: [AppToken], host: Int = 1) throws -> Int {
        let read: Request = try request(host: host)
        return tokens.count { rate.refusal(of: read, by: $0, at: .uptimeNanoseconds(1)) == nil }
    }

    private func time(_ milliseconds: Int) -> NIODeadline {
        .uptimeNanoseconds(UInt64(milliseconds) * 1_000_000)
    }

    @Test func `apply to each token, and to an invitation at each host`() throws {
        #expect(try admitted(Array(repeating: guest(0), count: 500)) == 50)
        #expect(try admitted([guest(0), guest(1)], host: 2) == 1)
        for host in 1...2 {
            #expect(try admitted(Array(repeating: invitation, count: 60), host: host) == 50)
        }
    }

    @Test func `do not grow with more tokens or addresses`() throws {
        let guests: [AppToken] = try (0..<1010).map(guest)
        let counts: [Int] = try (1...6).map { try admitted(guests, host: $0) }
        #expect(counts == [1000, 1000, 1000, 1000, 1000, 0])
        #expect(Set((guests + [invitation]).map { Access.token($0).account }).count == 1)
    }

    @Test func `charge writes by their records and size`() throws {
        func points(_ request: Request, isStreamed: Bool = false) -> Int {
            let limit = BodyLimit(bytes: 16_384, isStreamed: isStreamed)
            return GuestAllowance.points(toWrite: request, limit: limit)
        }
        let write: String = #"{"namespace":"orders","op":"put","key":"a","value":1}"#
        let writes: String = Array(repeating: write, count: 4).joined(separator: ",")
        let batch: Request = try request(.POST, "/v1/batch", body: #"{"writes":[\#(writes)]}"#)
        let large: Request = try request(.PUT, body: String(repeating: "x", count: 2560))
        let declared: Request = try request(.PUT, headers: ["Content-Length": "2560"])
        let chunked: Request = try request(.PUT, headers: ["Transfer-Encoding": "chunked"])
        #expect(points(try request(.PUT)) == 10)
        #expect(points(batch) == 40)
        #expect(points(large) == 20)
        #expect(points(declared, isStreamed: true) == 20)
        #expect(points(chunked, isStreamed: true) == 74)
    }

    @Test func `let one guest write two large batches in 40 s, and refuse nobody else`() {
        let allowance = GuestAllowance()
        let greedy: GuestAllowance.Account = allowance.account(of: "greedy", at: "a")
        let other: GuestAllowance.Account = allowance.account(of: "other", at: "b")
        var batches: Int = 0
        for milliseconds in stride(from: 0, to: 40_000, by: 100) {
            if greedy.spend(points: 2664, at: time(milliseconds)) == nil { batches += 1 }
            #expect(other.spend(points: 1, at: time(milliseconds)) == nil)
        }
        #expect(batches == 2)
    }

    @Test func `let a large batch neither pause nor refuse a neighbour`() {
        let allowance = GuestAllowance()
        #expect(allowance.account(of: "greedy", at: "a").spend(points: 3064, at: time(0)) == nil)
        let other: GuestAllowance.Account = allowance.account(of: "other", at: "a")
        #expect(other.delay(at: time(0)) == .zero)
        #expect(other.spend(points: 20, at: time(0)) == nil)
    }

    @Test func `let an admitted write pay the rest of its price, unless another has overdrawn`() {
        let allowance = GuestAllowance()
        let greedy: GuestAllowance.Account = allowance.account(of: "greedy", at: "a")
        #expect(greedy.spend(points: 20, at: time(0)) == nil)
        #expect(greedy.spend(points: 600, at: time(0)) == nil)
        #expect(greedy.spend(points: 5000, paid: 600, at: time(0)) == nil)
        #expect(greedy.spend(points: 5000, paid: 20, at: time(0)) != nil)
        #expect(greedy.delay(at: time(0)) == .milliseconds(47_700))
        let other: GuestAllowance.Account = allowance.account(of: "other", at: "a")
        #expect(other.spend(points: 20, at: time(0)) == nil)
        #expect(other.spend(points: 100, paid: 20, at: time(0)) == nil)
        #expect(other.spend(points: 101, paid: 100, at: time(0)) != nil)
    }

    @Test func `let an address write four large batches in 40 s, with a new token for each`() {
        let allowance = GuestAllowance()
        let batches: Int = (0..<400).count { (number: Int) -> Bool in
            let account: GuestAllowance.Account = allowance.account(of: "g\(number)", at: "a")
            return account.spend(points: 2664, at: time(number * 100)) == nil
        }
        #expect(batches == 4)
    }

    @Test func `let 500 phones at one address load 300 seats within a minute`() {
        let allowance = GuestAllowance()
        for phone in 0..<500 {
            let account: GuestAllowance.Account = allowance.account(of: "g\(phone)", at: "nat")
            let now: NIODeadline = time(phone * 120)
            #expect(account.spend(points: 10, at: now) == nil)
            account.charge(records: 330, at: now)
            #expect(account.delay(at: now) == .zero)
        }
    }

    @Test func `pause a guest's streams before they refuse its requests`() {
        let account: GuestAllowance.Account = GuestAllowance().account(of: "ann", at: nil)
        account.charge(records: 12_800, at: time(0))
        #expect(account.delay(at: time(0)) == .milliseconds(1500))
        #expect(account.spend(points: 100, at: time(0)) == nil)
        #expect(account.spend(points: 1, at: time(0))?.contains("this guest") == true)
        #expect(account.spend(points: 1, at: time(1)) == nil)
    }

    @Test func `close every route that needs a built-in grant`() {
        for route in RouteTable.all where route.permission != .authenticated {
            #expect(throws: (any Error).self, "\(route.title)") {
                try Access.token(invitation).require(route)
            }
        }
    }
}
