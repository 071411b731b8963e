// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// Shows and releases rights: the shares of a bounded counter that each server may subtract.
public struct RightsClient: Sendable {
    private let node: NodeClient

    /// Uses the connection of a client.
    public init(_ node: NodeClient) { self.node = node }

    /// The servers of the connected server's site, with their stranded rights.
    public func site() async throws -> SiteRightsView { try await node.get("/v1/rights") }

    /// The same for any site that is online, if the connected server is central.
    public func site(named name: String) async throws -> SiteRightsView {
        try await node.get("/v1/rights?site=\(Path.escape(name))")
    }

    /// Who may subtract how much of one counter.
    public func holders(
        of key: String, in namespace: String, site: String? = nil
    ) async throws -> CounterRightsView {
        let query: String = Path.site(site)
        return try await node.get(
            "/v1/rights/\(Path.escape(namespace))/\(Path.escape(key))\(query)")
    }

    /// Lets the connected server sell with a floor although no peer has confirmed its counters.
    ///
    /// Whatever was sold after its backup or copy was made can be sold again.
    public func resume() async throws -> SiteRightsView {
        let call = APICall(method: "POST", path: "/v1/rights-resumption")
        return try NodeClient.decode(try await node.connection.perform(call))
    }

    /// Lets the site sell the share of a server that is switched off.
    ///
    /// Stock is sold twice if that server is running, or made sales that no neighbour has.
    public func release(_ server: String) async throws -> SiteRightsView {
        let call = APICall(method: "POST", path: "/v1/rights-releases/\(Path.escape(server))")
        return try NodeClient.decode(try await node.connection.perform(call))
    }
}
