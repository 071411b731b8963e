// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshLink
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A peer could gossip a false address to make servers connect to a third party. The tests check
/// which dials the engine requests; no connection is made.
@Suite struct `A gossiped address` {
    private let own: Certificate
    private let peer: Certificate
    private let other: DataDirectory.Identity

    init() throws {
        let mesh = try TestMesh()
        own = mesh.identity("own").certificate
        peer = mesh.identity("peer").certificate
        other = mesh.identity("other")
    }

    /// Returns the addresses that are dialled after a peer gossips another server's address.
    private func dialled(_ harness: inout EngineHarness, _ address: Address) -> [Address] {
        let (id, _) = harness.link(peer, dialled: false)
        _ = harness.step(.knownNodes([KnownNode(other.certificate)]))
        let presence = Presence(
            key: other.nodeKey, mesh: EngineHarness.mesh,
            version: .init(incarnation: 1, counter: 1),
            status: .alive, wan: .untried, priority: 0, port: 7374)
        var writer = WireWriter()
        Rumour.encode([.presence(presence, address: address)], to: &writer)
        let effects = harness.step(.message(id, LinkMessage.rumours(writer.bytes).encoded))
        return (effects + harness.wait(3)).dialled
    }

    @Test(arguments: ["10.1.2.3:7374", "192.168.7.7:7374"])
    func `is dialled within the allowed networks`(text: String) throws {
        var harness = EngineHarness(own)
        _ = harness.step(
            .mayDial([
                try #require(IPNetwork("10.0.0.0/8")), try #require(IPNetwork("192.168.7.0/24")),
            ]
            ))
        let address = try #require(Address(text))
        #expect(dialled(&harness, address).contains(address))
    }

    @Test(arguments: ["203.0.113.5:22", "192.168.8.1:7374", "a.example:7374", "[2001:db8::1]:7374"])
    func `is not dialled if it is in no allowed network or is a host name`(text: String) throws {
        var harness = EngineHarness(own)
        _ = harness.step(.mayDial([try #require(IPNetwork("192.168.7.0/24"))]))
        #expect(dialled(&harness, try #require(Address(text))).isEmpty)
        #expect(harness.engine.counters[.gossipedAddressRefused] == 1)
    }

    @Test func `is always dialled if it is a seed`() {
        let seed: Address = "a.example:7374"
        var harness = EngineHarness(own, seeds: [seed])
        _ = harness.step(.mayDial([]))
        #expect(dialled(&harness, seed) == [seed])
    }
}
