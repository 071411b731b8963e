// SPDX-License-Identifier: Apache-2.0

import MeshClient

/// Remembers in the mesh which session a source had at its broker. Without it, a lost session
/// would look like a first start.
struct SessionRecord: Sendable {
    /// `mesh` and `monitor` are nil only in `meshbridge check`, which opens no session.
    let mesh: MeshSession?
    let monitor: Monitor?

    private var key: String { get throws { try monitor.requireOpen().keys.session } }

    func load() async throws -> String? {
        try await mesh.requireOpen().value(key).map { String(decoding: $0.body, as: UTF8.self) }
    }

    func save(_ session: String) async throws {
        try await mesh.requireOpen().write([.put(key, session.utf8, type: "text/plain")])
    }

    /// Reports lost messages now instead of in the source's `receive`, which is not called during a
    /// pause. If the bridge restarted first, it would find the new session and never report a loss.
    func reportLoss(_ gap: String?) async throws {
        if let gap { try await monitor.requireOpen().reportGap(gap) }
    }
}

extension ConnectorKeys {
    var session: String { "session/" + status.dropFirst(Self.statusPrefix.count) }
}
