// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Manages incidents: recorded events, such as a restored disk, that may have lost data.
extension NodeClient {
    package func incidents(site: String?) async throws -> IncidentsView {
        try await get("/v1/incidents" + Path.site(site))
    }

    package func details(of incident: IncidentView) async throws -> IncidentView {
        try await get(route(of: incident))
    }

    package func acknowledge(_ incident: IncidentView) async throws {
        _ = try await connection.perform(
            APICall(method: "POST", path: route(of: incident, "/acknowledgement")))
    }

    package func discarded(_ incident: String, _ namespace: String, at server: String) async throws
        -> ResponseLines
    {
        let path = "/v1/discarded/\(Path.escape(namespace))/\(Path.escape(server))"
        return try await lines("\(path)?incident=\(Path.escape(incident))")
    }

    private func route(of incident: IncidentView, _ suffix: String = "") -> String {
        "/v1/incidents/\(Path.escape(incident.id))\(suffix)?site=\(Path.escape(incident.site))"
    }
}
