// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Runs all connectors of a configuration until it is cancelled. One that fails stalls no other.
struct Bridge {
    let settings: BridgeSettings
    let mesh: MeshSession

    func run() async throws {
        let sinks = settings.sinks.map { ($0, monitor($0.name, direction: .sink, type: $0.type)) }
        let sources = settings.sources.map {
            ($0, monitor($0.name, direction: .source, type: $0.type))
        }
        let monitors = sinks.map(\.1) + sources.map(\.1)
        try await withThrowingTaskGroup { group in
            if let (host, port) = settings.metrics {
                group.addTask { try await MetricsPage(monitors: monitors).serve(host, port: port) }
            }
            for monitor in monitors {
                group.addTask { await StatusReporter(monitor: monitor, mesh: mesh).run() }
            }
            for (sink, monitor) in sinks {
                group.addTask { try await run(sink, monitor: monitor) }
            }
            for (source, monitor) in sources {
                group.addTask { try await run(source, monitor: monitor) }
            }
            try await group.next()
            group.cancelAll()
        }
    }

    private func monitor(_ name: String, direction: ConnectorStatus.Direction, type: String)
        -> Monitor
    {
        Monitor(
            ConnectorStatus(
                bridge: settings.name, connector: name, direction: direction, type: type),
            mesh: mesh)
    }

    private func run(_ sink: SinkSettings, monitor: Monitor) async throws {
        let identity = try await monitor.retrying { try await mesh.identify() }
        try await SinkRunner(
            makeSink(sink, identity: identity), filter: sink.filter,
            skippedOrigins: Set(settings.sourcesEchoed(by: sink).map(identity.origin)), mesh: mesh,
            monitor: monitor
        ).run()
    }

    private func run(_ source: SourceSettings, monitor: Monitor) async throws {
        let identity = try await monitor.retrying { try await mesh.identify() }
        try await SourceRunner(
            makeSource(source, identity: identity), settings: source, identity: identity,
            mesh: mesh, monitor: monitor
        ).run()
    }
}
