// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshAPI
@testable import MeshHTTP
import MeshReplication
import MeshRules
import MeshTesting
import Testing

extension TestNode {
    fileprivate func accepts(_ secret: String) throws -> Bool {
        try tokens.token(withSecret: secret) != nil
    }

    fileprivate func access(_ secret: String) throws -> Access {
        .token(try #require(try tokens.token(withSecret: secret)))
    }

    fileprivate func delegate(from parent: String, ttl: String) throws -> String {
        try tokens.delegate(DelegationRequest(ttl: ttl), by: access(parent)).secret
    }

    fileprivate func redeem(_ invitation: String, previous: String?) throws -> DelegatedToken {
        var request = DelegationRequest(ttl: "1h")
        request.previous = previous
        return try tokens.delegate(request, by: access(invitation))
    }
}

@Suite struct `The lifetime of a token` {
    @Test func `ends at its expiry, and resumes if it is extended`() async throws {
        try await TestNode.run { server in
            let till = try await server.createToken("till", "menu:r", lasting: .days(1))
            try await server.advance(by: .days(1) - .milliseconds(1))
            #expect(try server.accepts(till))
            try await server.advance(by: .milliseconds(1))
            #expect(try !server.accepts(till))
            #expect(try server.tokens.refusal(of: till).reason?.contains("has expired") == true)

            let extended = TokenChange(expiresMs: server.time(in: .days(30)))
            try await server.tokens.amend(named: "till", extended, of: nil)
            #expect(try server.accepts(till))
            try await server.advance(by: .days(30))
            #expect(try !server.accepts(till))
        }
    }

    @Test func `ends for open connections and feeds, if the token is delegated`() async throws {
        try await TestNode.run { server in
            let policy = try server.mesh.define("menu", .menu)
            _ = try await server.node.namespaces.define("menu", document: policy.body)
            let parent = try await server.createToken("door", "_delegate:w", "menu:r")
            let child = try server.delegate(from: parent, ttl: "1h")
            let access = try server.access(child)
            // A connection keeps this instead of looking the token up for each request.
            let validity = try #require(server.tokens.validity)
            let filter = try ChangeFilter(namespaces: ["menu"], site: nil, access: access)
            var feed = try server.node.changes.reader(filter, since: "now", follows: true)

            try await server.advance(by: .hours(1) - .milliseconds(1))
            #expect(validity.isValid(for: access))
            _ = try feed.next()

            try await server.advance(by: .milliseconds(1))
            #expect(!validity.isValid(for: access))
            let error = #expect(throws: MeshError.self) { try feed.next() }
            #expect(error?.code == .unauthorised)
            #expect(try !server.accepts(child))
            #expect(try server.tokens.refusal(of: child).reason?.contains("has expired") == true)
        }
    }

    @Test func `gains nothing from a clock that was a year ahead`() async throws {
        try await TestNode.run { server in
            let parent = try await server.createToken("door", "_delegate:w", "menu:r")
            let timely = try server.delegate(from: parent, ttl: "1h")
            server.clock.stepWall(by: .days(365))
            let early = try server.delegate(from: parent, ttl: "1h")
            server.clock.stepWall(by: .days(-365))
            #expect(try server.accepts(timely))
            #expect(try !server.accepts(early))
            #expect(try server.tokens.refusal(of: early).reason?.contains("clocks") == true)
        }
    }
}

@Suite struct `The name of a guest` {
    @Test func `is kept for seven days after its token has expired`() async throws {
        try await TestNode.run { server in
            let door = try await server.createToken("door", "_delegate:w", "orders:a:{name}/")
            let first = try server.redeem(door, previous: nil)
            try await server.advance(by: .days(7) + .hours(1) - .milliseconds(1))
            let second = try server.redeem(door, previous: first.secret)
            #expect(second.name == first.name)
            #expect(try server.accepts(second.secret))

            try await server.advance(by: .milliseconds(1))
            let error = #expect(throws: MeshError.self) {
                try server.redeem(door, previous: first.secret)
            }
            #expect(error?.code == .forbidden)
            #expect(try server.redeem(door, previous: second.secret).name == first.name)
        }
    }

    @Test func `outlasts a change of the invitation's grants, but not its revocation`() async throws
    {
        try await TestNode.run { server in
            let door = try await server.createToken("door", "_delegate:w", "orders:w:{name}/")
            let first = try server.redeem(door, previous: nil)
            var narrower = TokenChange(expiresMs: server.time(in: .days(30)))
            narrower.allow = ["_delegate:w", "orders:r:{name}/"]
            try await server.tokens.amend(named: "door", narrower, of: nil)
            let second = try server.redeem(door, previous: first.secret)
            #expect(second.allow == ["orders:r:\(first.name)/"])

            try await server.tokens.revoke(named: "door", of: nil)
            let next = try await server.createToken("door", "_delegate:w", "orders:w:{name}/")
            #expect(throws: MeshError.self) { try server.redeem(next, previous: second.secret) }
        }
    }
}

@Suite struct `A content pass` {
    @Test func `is reissued for half an hour, and valid for an hour`() async throws {
        let clock = ManualClock()
        let passes = ContentPasses(clock: clock)
        let first = passes.issue(for: "till").secret
        try await clock.advance(by: .minutes(29))
        #expect(passes.issue(for: "till").secret == first)
        try await clock.advance(by: .minutes(1))
        let second = passes.issue(for: "till").secret
        #expect(second != first)
        try await clock.advance(by: .minutes(29))
        #expect(passes[first] != nil)
        try await clock.advance(by: .minutes(1))
        #expect(passes[first] == nil)
        #expect(passes[second] != nil)
    }
}
