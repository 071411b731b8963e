// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The turn in which an installer may stop a server. Both calls need the admin socket.
package struct TurnClient: Sendable {
    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    /// Repeat this every few seconds until the turn is granted.
    package func requestTurn() async throws -> TurnView {
        try NodeClient.decode(
            try await node.connection.perform(APICall(method: "POST", path: "/v1/turn")))
    }

    package func endTurn() async throws {
        _ = try await node.connection.perform(APICall(method: "DELETE", path: "/v1/turn"))
    }
}
