// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Manages incidents: recorded events, such as a restored disk, that may have lost data.
package struct IncidentClient: Sendable {
    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    package func list(site: String?) async throws -> IncidentsView {
        try await node.get("/v1/incidents" + Path.site(site))
    }

    package func details(of incident: IncidentView) async throws -> IncidentView {
        try await node.get(path(of: incident))
    }

    package func acknowledge(_ incident: IncidentView) async throws {
        _ = try await node.connection.perform(
            APICall(method: "POST", path: path(of: incident, "/acknowledgement")))
    }

    package func discarded(_ incident: String, _ namespace: String, at server: String) async throws
        -> ResponseLines
    {
        let path = "/v1/discarded/\(Path.escape(namespace))/\(Path.escape(server))"
        return try await node.lines("\(path)?incident=\(Path.escape(incident))")
    }

    private func path(of incident: IncidentView, _ suffix: String = "") -> String {
        "/v1/incidents/\(Path.escape(incident.id))\(suffix)?site=\(Path.escape(incident.site))"
    }
}
