// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Pairs phones with a server's console, and manages their sessions.
package struct SessionClient: Sendable {
    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    package func pair(_ request: PairingRequest, site: String?) async throws -> PairingView {
        try await node.send(
            "POST", "/v1/pairings" + Path.site(site), body: Array(try MeshJSON.encode(request)))
    }

    package func list(site: String?) async throws -> SessionsView {
        try await node.get("/v1/pairings" + Path.site(site))
    }

    package func revoke(_ name: String, site: String?) async throws {
        let path: String = "/v1/pairings/\(Path.escape(name))" + Path.site(site)
        _ = try await node.connection.perform(APICall(method: "DELETE", path: path))
    }
}
