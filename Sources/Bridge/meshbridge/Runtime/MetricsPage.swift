// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import MeshBridgeCore
import MeshClient
import MeshHTTPServer
import NIOCore
import NIOHTTP1
import Synchronization

/// The monitors of the current connectors, which a reload changes.
final class MonitorList: Sendable {
    private let monitors = Mutex<[Monitor]>([])

    var all: [Monitor] {
        get { monitors.withLock { $0 } }
        set { monitors.withLock { $0 = newValue } }
    }
}

/// Serves `/metrics` in the Prometheus text format.
struct MetricsPage: RequestHandler {
    private static let connectionsMax = 64

    let monitors: MonitorList

    func serve(_ host: String, port: Int) async throws {
        let connections = ConnectionLimiter(
            quota: Quota(total: Self.connectionsMax) {}, anonymousLimit: Self.connectionsMax
        ) {}
        let server = HTTPServer(
            name: "meshbridge", handler: self, executor: globalConcurrentExecutor,
            connections: connections, encryption: nil)
        do { try await server.run(on: .tcp(host: host, port: port)) {} } catch {
            let shown = host.contains(":") ? "[\(host)]" : host
            throw BridgeError("cannot serve metrics on \(shown):\(port): \(error)")
        }
    }

    func admit(_ request: Request, mayBlock: Bool) -> Admission? {
        guard request.path == "/metrics" else {
            return Admission(.respond(Response(status: .notFound)))
        }
        let response = Response(
            status: .ok, headers: [.contentType: "text/plain; version=0.0.4; charset=utf-8"],
            body: .bytes(ByteBuffer(string: text)))
        return Admission(.respond(response))
    }

    func response(for error: any Error) -> Response { Response(status: .badRequest) }
    func decorate(_ response: inout Response, for request: Request) {}

    private var text: String {
        let readings = monitors.all.map(\.reading)
        func family(
            _ name: String, help: String, samples: (Monitor.Reading) -> [Metric.Sample]
        ) -> String {
            var all: [Metric.Sample] = []
            for reading in readings {
                let status = reading.status
                let labels: [Metric.Label] = [
                    ("connector", status.connector), ("direction", "\(status.direction)"),
                    ("type", "\(status.type)"),
                ]
                for var sample in samples(reading) {
                    sample.labels = labels + sample.labels
                    all.append(sample)
                }
            }
            let kind: Metric.Kind = name.hasSuffix("_total") ? .counter : .gauge
            return Metric(name, kind, help: help, samples: all).text(prefix: "meshbridge_")
        }
        return [
            family("state", help: "1 for the connector's current state.") { reading in
                ConnectorStatus.State.allCases.map {
                    .init(reading.status.state == $0 ? 1 : 0, ("state", "\($0)"))
                }
            },
            family("events_total", help: "Events or messages handled.") { [.init($0.events)] },
            family("failures_total", help: "Failed attempts.") { [.init($0.failures)] },
            family("lag_events", help: "Events or messages waiting.") {
                [.init($0.status.lagEvents)]
            },
            family("lag_seconds", help: "Age of the oldest that is waiting.") {
                [.init($0.status.lagSeconds)]
            },
            family("dead_letters", help: "Dead letters stored.") { [.init($0.status.deadLetters)] },
            family("problem", help: "1 if it needs attention.", samples: Self.problems),
            family("retained_bytes", help: "WAL that the replication slot retains.") { reading in
                reading.status.retainedBytes.map { [.init($0)] } ?? []
            },
        ].joined()
    }

    private static func problems(_ reading: Monitor.Reading) -> [Metric.Sample] {
        // `site` has only live connectors. At time 0, none of their timestamps looks stale.
        let kinds = reading.status.problems(among: reading.site, nowMs: 0).map(\.kind)
        // A process that serves its metrics is neither stopped nor stale.
        return ConnectorProblem.Kind.allCases.filter { $0 != .stopped && $0 != .stale }.map {
            .init(kinds.contains($0) ? 1 : 0, ("kind", $0.rawValue))
        }
    }
}
