// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// Shows and releases rights. A bounded counter must not fall below zero, so its value is divided
/// among a site's servers. A server's rights are the amount that it may subtract.
public struct RightsClient: Sendable {
    private let node: NodeClient

    /// Uses the connection of a client.
    public init(_ node: NodeClient) { self.node = node }

    /// The servers of the connected server's site, and the rights stranded at unreachable servers.
    public func site() async throws -> SiteRightsView { try await node.get("/v1/rights") }

    /// The same for any site that is online, if the connected server is central.
    public func site(named name: String) async throws -> SiteRightsView {
        try await node.get("/v1/rights?site=\(Path.escape(name))")
    }

    /// Who may subtract how much of one counter.
    public func holders(
        of key: String, in namespace: String, site: String? = nil
    ) async throws -> CounterRightsView {
        let path = "/v1/rights/\(Path.escape(namespace))/\(Path.escape(key))"
        return try await node.get(path + Path.site(site))
    }

    /// Lets a restored or copied server use its rights although no peer has confirmed its counters.
    ///
    /// Whatever the connected server subtracted after the backup or copy can be subtracted again.
    public func resume() async throws -> SiteRightsView {
        try await node.post("/v1/rights-resumption")
    }

    /// Lets the site use the rights of a server that is switched off.
    ///
    /// Rights are used twice if that server is running, or made subtractions that no neighbour has.
    public func release(_ server: String) async throws -> SiteRightsView {
        try await node.post("/v1/rights-releases/\(Path.escape(server))")
    }
}
