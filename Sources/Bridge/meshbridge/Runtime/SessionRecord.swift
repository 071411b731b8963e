// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Remembers in the mesh which session a source had at its broker. Without it, a lost session
/// would look like a first start.
struct SessionRecord: Sendable {
    /// Both are nil only in a check, which opens no session.
    let mesh: MeshSession?
    let monitor: Monitor?

    private var key: String { get throws { try monitor.orClosed().keys.session } }

    func load() async throws -> String? {
        try await mesh.orClosed().value(key).map { String(decoding: $0.body, as: UTF8.self) }
    }

    func save(_ session: String) async throws {
        try await mesh.orClosed().write([.put(key, session.utf8, type: "text/plain")])
    }

    /// A paused source receives nothing, and its next process would find the new session intact.
    func reportLoss(_ gap: String?) async throws {
        if let gap { try await monitor.orClosed().reportGap(gap) }
    }
}

extension ConnectorKeys {
    /// Holds a `SessionRecord`.
    var session: String { "session/" + status.dropFirst(Self.statusPrefix.count) }
}
