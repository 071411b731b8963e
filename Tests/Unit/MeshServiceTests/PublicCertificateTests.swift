// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
@testable import Mesh
import MeshCore
import MeshCrypto
@testable import MeshHTTP
import MeshHealth
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct PublicCertificateTests {
    private let key: [UInt8] = Array("a private key".utf8)

    @Test func `only a member opens the key, and passes it on to no former server`() throws {
        let mesh = try TestMesh()
        let member = mesh.identity("a")
        let revoked = mesh.identity("b")
        let later = mesh.identity("c")
        let order = PublicCertificateOrder.installing(
            chain: [1], key: key, on: [member.certificate], excluding: [revoked.certificate])
        let slots: [Data] = Array(order.slots.values)
        #expect(order.open(slots, with: revoked.linkKey)?.key == nil)
        #expect(order.open(slots, with: later.linkKey)?.key == nil)
        let junk: [Data] = [Data(), Data(repeating: 7, count: 80)]
        let opened = try #require(order.open(junk + slots, with: member.linkKey))
        #expect(opened.key == key)

        // This member has not heard of the revocation yet.
        let known: [Certificate] = [member.certificate, revoked.certificate, later.certificate]
        let shared: [String: Data] = order.sharing(opened.secret, with: known, keeping: [:])
        #expect(Array(shared.keys) == [later.certificate.node.description])
        #expect(order.open(Array(shared.values), with: later.linkKey)?.key == key)
        #expect(order.sharing(opened.secret, with: known, keeping: shared) == shared)
    }

    @Test func `a client gets the URLs that are valid for the name that it used`() {
        let names = PublicNames(
            certified: ["rex.example", "*.rex.example"], servers: ["a", "B"], own: "a")
        let advertised: [String] = ["https://10.0.0.2:7373"]
        let named: [String] = ["https://b.rex.example:7373", "https://rex.example:7373"]
        #expect(names.urls(advertised, of: "B", seenFrom: "rex.example") == named)
        #expect(names.urls(advertised, of: "B", seenFrom: "a.rex.example") == named)
        #expect(names.urls(advertised, of: "B", seenFrom: "10.0.0.1") == advertised)
        #expect(names.urls(["http://10.0.0.2:7373"], of: "B", seenFrom: "rex.example").isEmpty)
        let configured: [String] = ["https://till.rex.example:443"]
        #expect(names.urls(configured + advertised, of: "B", seenFrom: "rex.example") == configured)
        #expect(names.ownHosts == ["a.rex.example"])
        #expect(!names.covers("x.a.rex.example"))

        let chain = PublicNames(certified: ["*.chain.example"], servers: ["a"])
        let shared: [String] = chain.urls(advertised, of: "a", seenFrom: "rex.chain.example")
        #expect(shared == ["https://rex.chain.example:7373"])
    }

    @Test func `expiry is an issue only once a renewal is overdue`() {
        func codes(days: Int, left: Int) -> [HealthIssue.Code] {
            var facts = ClientFacts()
            facts.publicCertificate = (
                lifetime: Duration.seconds(days * 86_400),
                remaining: Duration.seconds(left * 86_400)
            )
            return facts.issues(of: "rex/a", at: Instant(nanoseconds: 0)).map(\.code)
        }
        #expect(codes(days: 90, left: 29).isEmpty)
        #expect(codes(days: 90, left: 22) == [.publicCertificateExpiring])
        #expect(codes(days: 365, left: 31).isEmpty)
        #expect(codes(days: 90, left: -1) == [.publicCertificateUnusable])
    }
}
