// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// One configured connector, with its runner and its status reporter.
struct ConnectorTask: Sendable {
    let monitor: Monitor
    let settings: BridgeSettings
    let mesh: MeshSession

    static func all(of settings: BridgeSettings, mesh: MeshSession) -> [ConnectorTask] {
        func task(_ name: String, direction: ConnectorStatus.Direction, type: String) -> Self {
            let status = ConnectorStatus(
                bridge: settings.name, connector: name, direction: direction, type: type)
            return Self(monitor: Monitor(status, mesh: mesh), settings: settings, mesh: mesh)
        }
        return settings.sinks.map { task($0.name, direction: .sink, type: $0.type) }
            + settings.sources.map { task($0.name, direction: .source, type: $0.type) }
    }

    /// Throws only on cancellation.
    func run(databases: SharedDatabases) async throws {
        let reporter = StatusReporter(monitor: monitor, mesh: mesh)
        try await monitor.retrying { try await reporter.load() }
        // Clear any error from waiting for the mesh, so that the first status describes the target.
        monitor.update { ($0.reported.state, $0.reported.error) = (.stopped, nil) }
        try await withThrowingTaskGroup { group in
            group.addTask { await reporter.run() }
            let identity = try await monitor.retrying { try await mesh.identify() }
            for sink in settings.sinks where sink.name == monitor.name {
                let skipped: Set<String> = Set(
                    settings.sourcesEchoed(by: sink).map(identity.origin))
                try await SinkRunner(
                    makeSink(sink, identity: identity), filter: sink.filter,
                    destination: SinkDestination(sink), skippedOrigins: skipped, mesh: mesh,
                    monitor: monitor
                ).run()
            }
            for source in settings.sources where source.name == monitor.name {
                try await SourceRunner(
                    makeSource(
                        source, identity: identity, mesh: mesh, monitor: monitor,
                        databases: databases),
                    settings: source, identity: identity, mesh: mesh, monitor: monitor
                ).run()
            }
        }
    }
}
