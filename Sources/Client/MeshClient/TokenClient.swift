// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The requests with which an administrator maintains the tokens of a fleet.
package struct TokenClient: Sendable {
    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    /// One page of the tokens of all sites that the node holds.
    package func page(after site: String?) async throws -> TokensView {
        try await node.get("/v1/tokens?site=*" + (site.map { "&after=\(Path.escape($0))" } ?? ""))
    }

    package func amend(_ name: String, _ change: TokenChange, site: String?) async throws {
        let path: String = "/v1/tokens/\(Path.escape(name))" + Path.site(site)
        let body: [UInt8] = Array(try MeshJSON.encode(change))
        _ = try await node.connection.perform(APICall("PATCH", path, json: body))
    }
}
