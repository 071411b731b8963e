// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import NIOHTTP1

/// Metrics in the Prometheus text format, version 0.0.4.
struct MetricsResource: Sendable {
    let fleet: FleetService
    let queries: QueryService
    let meter: RequestMeter

    func scrape() async throws -> Response {
        let metrics = try await fleet.metrics() + queries.metrics + meter.metrics
        return .plain(metrics.map(Self.text).joined(), type: "text/plain; version=0.0.4")
    }

    private static func text(of metric: Metric) -> String {
        let name = "mesh_\(metric.name)"
        var lines = ["# HELP \(name) \(metric.help)\n# TYPE \(name) \(metric.kind.rawValue)\n"]
        for sample in metric.samples {
            let label = sample.label.map { "{\($0.name)=\"\(escape($0.value))\"}" } ?? ""
            lines.append("\(name)\(sample.suffix)\(label) \(sample.value)\n")
        }
        return lines.joined()
    }

    /// A label value may come from another server.
    private static func escape(_ text: String) -> String {
        var escaped = ""
        for character in text {
            switch character {
            case "\\": escaped += "\\\\"
            case "\"": escaped += "\\\""
            case "\n", "\r\n": escaped += "\\n"
            default: escaped.append(character)
            }
        }
        return escaped
    }
}

extension MetricsResource {
    static let routes: [Route] = [
        Route(
            .GET, "/metrics",
            summary: "Get metrics in the Prometheus text format.",
            permission: .readsMesh, placement: .local, disk: .diagnostics, traits: [.monitoring],
            responses: [.status(200, "The metrics.", content: ["text/plain": .anyText])],
            handler: .task { api, _ in try await api.metrics.scrape() })
    ]
}
