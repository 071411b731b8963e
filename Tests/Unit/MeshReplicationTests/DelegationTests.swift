// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@Suite struct `A delegated token` {
    private let key: SigningKey = SigningKey(seed: TestMesh.bytes(1, 1))
    private let mesh: MeshID = TestMesh.bytes(2, 2)
    private let now: UInt64 = 1_800_000_000_000
    private let hour: UInt64 = 3_600_000

    private func parent(_ allow: String..., expires: UInt64 = 0) throws -> AppToken {
        AppToken(
            name: "door", hash: .zero, expires: expires,
            grants: try allow.map { try #require(AppGrant($0)) })
    }

    private func signed(
        _ allow: String, hours: UInt64 = 1, limits: Delegation.Limits = .standard
    ) throws -> SignedDelegation {
        let terms = Delegation(
            parent: .zero, site: "s1", name: "ann", grants: [try #require(AppGrant(allow))],
            period: now..<now + hours * hour, limits: limits)
        return try #require(SignedDelegation(terms, key: key, mesh: mesh))
    }

    @Test(arguments: [
        ("orders:w", "orders:a:x/", true), ("*:a", "orders:r", true),
        ("orders:a", "orders:w", false),
        ("orders:w", "*:r", false), ("orders:w:x/", "orders:r:x", false),
        ("orders:a:{name}/", "orders:a:ann/1", true), ("orders:a:{name}/", "orders:r:bob/", false),
        ("orders:a:{name}/", "orders:r:{name}/", false), ("*:w", "_content:r", false),
        ("_content:w", "_content:r", true), ("_content:w", "_content:w", false),
        ("_statements:r:sales", "_statements:r:sales", true),
        ("_statements:r:sales", "_statements:r:sales2", false), ("_sql", "_sql", false),
        ("_operator:w", "_operator:r", false), ("*:w", "_delegate:w", false),
    ])
    func `holds only what its parent may pass on`(own: String, wanted: String, isAllowed: Bool)
        throws
    {
        let child: AppToken? = AppToken(try signed(wanted), parent: try parent("_delegate:w", own))
        #expect((child != nil) == isAllowed)
    }

    @Test(arguments: ["*:w", "_delegate:r", "_delegate:w:x"])
    func `needs a parent that may delegate`(grant: String) throws {
        #expect(AppToken(try signed("menu"), parent: try parent(grant, "menu")) == nil)
    }

    @Test func `outlasts neither its parent nor a day`() throws {
        let brief: AppToken = try parent("_delegate:w", "menu", expires: now + hour)
        let lasting: AppToken = try parent("_delegate:w", "menu")
        #expect(AppToken(try signed("menu"), parent: brief) != nil)
        #expect(AppToken(try signed("menu", hours: 2), parent: brief) == nil)
        #expect(AppToken(try signed("menu", hours: 24, limits: .highest), parent: lasting) != nil)
        #expect(AppToken(try signed("menu", hours: 25), parent: lasting) == nil)
    }

    @Test func `is invalid long before its issue, as after a clock is corrected`() throws {
        let child: AppToken = try #require(
            AppToken(try signed("menu"), parent: try parent("_delegate:w", "menu")))
        let times: [UInt64] = [now - 300_001, now - 300_000, now + hour - 1, now + hour]
        #expect(times.map(child.isValid) == [false, true, true, false])
    }

    @Test func `of an invitation is a guest with at most the standard limits`() throws {
        let invitation: AppToken = try parent("_delegate:w", "menu", "a:a:{name}/", "_operator:w")
        #expect(invitation.effectiveGrants.map(\.text) == ["menu:r"])
        #expect(invitation.operatorRight == nil)
        #expect(AppToken(try signed("menu", hours: 4), parent: invitation)?.isGuest == true)
        #expect(AppToken(try signed("menu", hours: 5), parent: invitation) == nil)
        #expect(AppToken(try signed("menu", limits: .highest), parent: invitation) == nil)
        #expect(try parent("a:a:{name}/").effectiveGrants.count == 1)
    }

    @Test func `is refused in another mesh, and after any change or truncation`() throws {
        let original: SignedDelegation = try signed("menu")
        #expect(SignedDelegation(secret: original.secret) == original)
        #expect(original.isSigned(in: mesh) && !original.isSigned(in: .zero))
        let text: [Character] = Array(original.secret)
        for index in text.indices {
            var changed: [Character] = text
            changed[index] = text[index] == "a" ? "7" : "a"
            #expect(SignedDelegation(secret: String(changed))?.isSigned(in: mesh) != true)
            #expect(SignedDelegation(secret: String(text[..<index])) == nil)
        }
    }
}
