// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshAPI
import MeshHealth
@testable import MeshHTTP
import NIOCore
import NIOPosix
import Testing

extension TestNode {
    /// Sends one write from each host in each of several counting intervals.
    fileprivate func write(
        as caller: ClientMonitor.Caller, from hosts: [String] = ["192.0.2.1"],
        refusedWith code: String? = nil, intervals: Int = 1
    ) async throws {
        for _ in 0..<intervals {
            for host in hosts {
                node.clients.count(
                    caller, at: host, isWrite: true, failure: code.map { ($0, "menu") })
            }
            try await advance(by: RequestWatch.interval)
        }
    }
}

@Suite struct `A server's health` {
    @Test func `shows writes that are refused for half a minute, until they succeed`() async throws
    {
        try await TestNode.run { server in
            try await server.write(as: .token("reader"), refusedWith: "forbidden", intervals: 5)
            #expect(try await server.issueCodes() == [])
            try await server.write(as: .token("reader"), refusedWith: "forbidden")
            #expect(try await server.issueCodes() == ["requests_refused"])

            try await server.write(as: .token("reader"), intervals: 4)
            #expect(try await server.issueCodes() == ["requests_refused"])
            try await server.write(as: .token("reader"))
            #expect(try await server.issueCodes() == [])
        }
    }

    @Test(arguments: [
        (tills: ["192.0.2.1", "192.0.2.2"], hasOtherToken: true, isReported: true),
        (tills: ["192.0.2.1"], hasOtherToken: true, isReported: false),
        (tills: ["192.0.2.1"], hasOtherToken: false, isReported: true),
    ])
    func `shows a revoked token that the site's tills depend on`(
        tills: [String], hasOtherToken: Bool, isReported: Bool
    ) async throws {
        try await TestNode.run { server in
            let secret = try await server.createToken("till", "menu:w")
            if hasOtherToken { _ = try await server.createToken("other", "menu:w") }
            try await server.tokens.revoke(named: "till", of: nil)
            let caller = try #require(try server.tokens.refusal(of: secret).caller)
            try await server.write(
                as: caller, from: tills, refusedWith: "unauthorised", intervals: 6)
            let causes = try await server.issues().map { $0.parameters["cause"] }
            #expect(causes == (isReported ? ["token_revoked"] : []))
        }
    }

    @Test func `warns of a token in use in its last 30 days`() async throws {
        try await TestNode.run { server in
            _ = try await server.createToken("till", "menu:w", lasting: .days(365))
            _ = try await server.createToken("unused", "menu:w", lasting: .days(360))
            try await server.advanceWithBackups(by: .days(334))
            try await server.write(as: .token("till"))
            #expect(try await server.issueCodes() == [])

            try await server.advanceWithBackups(by: .days(11))
            try await server.write(as: .token("till"))
            let issues = try await server.node.fleet.statusView().issues ?? []
            #expect(
                issues.map(\.message) == [
                    "the token till, which clients of hq/centre use, expires in 20 days"
                ])
            #expect(
                issues.map(\.advice) == [
                    "apply the fleet file if it declares the token, or else run: meshctl token extend till --site hq --days 365"
                ])

            try await server.tokens.revoke(named: "till", of: nil)
            try await server.advance(by: RequestWatch.interval)
            #expect(try await server.issueCodes() == [])
        }
    }

    @Test func `expects a lone centre's first backup within 50 hours`() async throws {
        try await TestNode.run { server in
            #expect(try await server.issueCodes() == [])
            try await server.advance(by: .hours(49))
            #expect(try await server.issueCodes() == [])
            try await server.advance(by: .hours(2))
            #expect(try await server.issueCodes() == ["backup_overdue"])
        }
    }

    @Test func `shows a backup as overdue after 50 hours, until the next`() async throws {
        try await TestNode.run { server in
            try server.node.backups.confirm()
            try await server.advance(by: .hours(50))
            #expect(try await server.issueCodes() == [])
            try await server.advance(by: .minutes(1))
            #expect(try await server.issueCodes() == ["backup_overdue"])
            try server.node.backups.confirm()
            #expect(try await server.issueCodes() == [])
        }
    }

    @Test func `warns of a certificate for 30 days, and is unready once it has expired`()
        async throws
    {
        try await TestNode.run { server in
            server.node.fleet.monitor.record(certificateExpiry: server.time(in: .days(40)) / 1000)
            try await server.advanceWithBackups(by: .days(9))
            #expect(try await server.issueCodes() == [])
            try await server.advanceWithBackups(by: .days(2))
            #expect(try await server.issueCodes() == ["certificate_expiring"])
            #expect(await server.node.control.unreadyReason() == nil)
            try await server.advanceWithBackups(by: .days(30))
            #expect(try await server.issueCodes() == ["certificate_expired"])
            #expect(await server.node.control.unreadyReason()?.contains("has expired") == true)
        }
    }

    @Test(
        arguments: [
            (
                urls: "http://127.0.0.1:OPEN http://shop.test:OPEN https://proxy.test:443",
                cause: nil
            ),
            (urls: "http://127.0.0.1:CLOSED", cause: "not_listening"),
            (urls: "http://other.test:OPEN", cause: "host_refused"),
            (urls: "https://127.0.0.1:OPEN", cause: "scheme"),
        ] as [(urls: String, cause: String?)])
    func `shows a URL that has failed two checks`(urls: String, cause: String?) async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let listener = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0)
            .get()
        defer { listener.close(promise: nil) }
        let open = try #require(listener.localAddress?.port)
        // A connection reserves its own port, on which nothing listens.
        let client = try await ClientBootstrap(group: group).connect(host: "127.0.0.1", port: open)
            .get()
        defer { client.close(promise: nil) }
        let closed = try #require(client.localAddress?.port)
        var configuration = APIConfiguration(adminSocket: "")
        configuration.listen = "127.0.0.1:\(open)"
        configuration.hosts = ["shop.test"]
        configuration.urls = urls.split(separator: " ").map {
            String($0.replacing("OPEN", with: "\(open)").replacing("CLOSED", with: "\(closed)"))
        }
        let addresses = OwnAddresses(configuration: configuration, virtualIP: nil)
        try await TestNode.run { server in
            let node = server.node
            let check = URLCheck(addresses: addresses, site: node.siteDirectory, tls: nil)
            try await server.addJob { await check.run(reportingTo: node.clients, on: node.clock) }
            try await server.advance(by: .seconds(10))
            #expect(try await server.issueCodes() == [])
            try await server.advance(by: .seconds(5))
            let issues = try await server.issues()
            #expect(issues.map(\.code) == (cause == nil ? [] : ["url_failing"]))
            #expect(issues.first?.parameters["cause"] == cause)
        }
    }
}

extension TestNode {
    fileprivate func advanceWithBackups(by duration: Duration) async throws {
        try await advance(by: duration)
        try node.backups.confirm()
    }
}
