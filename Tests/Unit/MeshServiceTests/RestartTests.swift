// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import MeshStore
import Testing

@Suite struct `A node that has stopped for a restart` {
    @Test func `lets another open its directory while it is still in memory`() async throws {
        try await TestNode.run { server in
            let old = server.node
            old.requestRestart()
            try await server.restartWhenAsked()
            #expect(server.node.disk.store.incarnation > old.disk.store.incarnation)
        }
    }
}
