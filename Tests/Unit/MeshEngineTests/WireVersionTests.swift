// SPDX-License-Identifier: Apache-2.0

import MeshEngine
internal import MeshStore
import MeshTesting
import Testing

@Suite struct `The peer view` {
    @Test func `shows the wire version of the current link`() throws {
        let mesh = try TestMesh()
        var harness = EngineHarness(mesh.identity("a", site: "s1").certificate)
        let peer = mesh.identity("b", site: "s1").certificate
        for version: UInt8 in [1, 2, 1] {
            _ = harness.link(peer, dialled: false, wireVersion: version)
            let shown = harness.engine.peers.map(\.wireVersion)
            #expect(shown == [version])
        }
    }
}
