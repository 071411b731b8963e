// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The sessions of phones that are paired with a server's console, and the upkeep of tokens.
extension NodeClient {
    package func pair(_ request: PairingRequest, site: String?) async throws -> PairingView {
        try await send(APICall("POST", "/v1/pairings" + Path.site(site), encoding: request))
    }

    package func sessions(site: String?) async throws -> SessionsView {
        try await get("/v1/pairings" + Path.site(site))
    }

    package func revokeSession(_ name: String, site: String?) async throws {
        try await delete("/v1/pairings/\(Path.escape(name))" + Path.site(site))
    }

    /// One page of the tokens of all sites that the node holds.
    package func tokenPage(after site: String?) async throws -> TokensView {
        try await get("/v1/tokens?site=*" + (site.map { "&after=\(Path.escape($0))" } ?? ""))
    }

    package func amendToken(_ name: String, _ change: TokenChange, site: String?) async throws {
        let path: String = "/v1/tokens/\(Path.escape(name))" + Path.site(site)
        _ = try await connection.perform(APICall("PATCH", path, encoding: change))
    }
}
