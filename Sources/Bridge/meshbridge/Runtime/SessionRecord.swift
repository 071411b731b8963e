// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Remembers in the mesh which session a source had at its broker. Without it, a lost session
/// would look like a first start.
struct SessionRecord: Sendable {
    /// Nil only in a check, which opens no session.
    private let mesh: MeshSession?
    private let key: String

    init(mesh: MeshSession?, bridge: String, connector: String) {
        self.mesh = mesh
        key = "session/\(bridge)/\(connector)"
    }

    func load() async throws -> String? {
        try await mesh.orClosed().value(key).map { String(decoding: $0.body, as: UTF8.self) }
    }

    func save(_ session: String) async throws {
        try await mesh.orClosed().write([.put(key, session.utf8, type: "text/plain")])
    }
}
