// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshBasics
internal import MeshHTTPServer
internal import NIOHTTP1

/// Metrics in the Prometheus text format, version 0.0.4.
struct MetricsResource: Sendable {
    let fleet: FleetService
    let queries: QueryService
    let meter: RequestMeter

    func scrape() async throws -> Response {
        let metrics = try await fleet.metrics() + queries.metrics + meter.metrics
        let text: String = metrics.map { $0.text(prefix: "mesh_") }.joined()
        return .plain(text, type: "text/plain; version=0.0.4")
    }
}

extension MetricsResource {
    static let routes: [Route] = [
        Route(
            .GET, "/metrics",
            summary: "Get metrics in the Prometheus text format.",
            permission: .readsMeshNamespace, placement: .local, disk: .respondsDespiteFailure,
            traits: [.monitoring],
            responses: [.status(200, "The metrics.", content: ["text/plain": .anyText])],
            handler: .task { api, _ in try await api.metrics.scrape() })
    ]
}
