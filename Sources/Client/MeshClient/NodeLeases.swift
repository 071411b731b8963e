// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The single requests of a service that runs once per site. They need the grant `_leases:w`.
extension NodeClient {
    /// Claims or renews a lease. Repeat this every 500 ms.
    package func renewLease(_ name: String, _ request: LeaseRequest) async throws -> LeaseState {
        try await send(APICall("POST", Self.leasePath(name), encoding: request))
    }

    /// Ends an instance's lease, or withdraws its claim.
    package func releaseLease(_ name: String, instance: String) async throws {
        try await delete(Self.leasePath(name) + "?instance=\(Path.escape(instance))")
    }

    /// Renews a lease, reports the previous event, and waits up to a second for the next.
    package func nextEvent(_ name: String, _ request: EventRequest) async throws -> EventResponse {
        var call = try APICall("POST", Self.leasePath(name) + "/events", encoding: request)
        call.wait = .seconds(1)
        return try await send(call)
    }

    /// Lists the leases of this server's site, or at the centre those of another.
    package func leases(site: String? = nil) async throws -> LeasesView {
        try await get("/v1/leases" + Path.site(site))
    }

    package func retireService(_ name: String, site: String?) async throws {
        try await delete(Self.leasePath(name) + "/records" + Path.site(site))
    }

    package func dropEvent(_ id: String, of name: String, site: String?) async throws {
        try await delete(Self.leasePath(name) + "/events/\(Path.escape(id))" + Path.site(site))
    }

    private static func leasePath(_ name: String) -> String { "/v1/leases/\(Path.escape(name))" }
}
