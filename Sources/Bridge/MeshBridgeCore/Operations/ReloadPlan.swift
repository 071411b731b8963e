// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// What a running bridge must do to adopt new settings.
package struct ReloadPlan: Sendable {
    /// The connectors that keep running. All others are stopped or started.
    package let unchanged: Set<String>
    package let changesServers: Bool

    package init(from old: BridgeSettings, to new: BridgeSettings) throws(BridgeError) {
        let fixed: KeyValuePairs = [
            "name": old.name == new.name,
            "mesh.namespace": old.mesh.namespace == new.mesh.namespace,
            "metrics": old.metrics?.host == new.metrics?.host
                && old.metrics?.port == new.metrics?.port,
        ]
        if let changed = fixed.first(where: { !$0.value }) {
            throw BridgeError("a change of '\(changed.key)' needs a restart")
        }
        changesServers = old.mesh.urls != new.mesh.urls || old.mesh.caFile != new.mesh.caFile
        let same = new.definitions.keys.filter {
            old.definitions[$0] == new.definitions[$0]
                && old.skippedSources(by: $0) == new.skippedSources(by: $0)
        }
        unchanged = changesServers ? [] : Set(same)
    }
}

extension ConnectorStatus {
    /// The status to store for a removed sink, which warns that its target still holds data. It is
    /// nil for a source, and for a stopped sink that already has an error message.
    package var asRemovedSink: ConnectorStatus? {
        guard direction == .sink, state != .stopped || error == nil else { return nil }
        var status: ConnectorStatus = self
        status.state = .stopped
        status.pausedBy = nil
        status.blocking = nil
        status.error = "the sink was removed, so erasures no longer reach its target"
        return status
    }
}

extension BridgeSettings {
    /// Whether `status` belongs to a connector that these settings no longer contain.
    package func hasRemoved(_ status: ConnectorStatus) -> Bool {
        status.bridge == name && definitions[status.connector] == nil
    }

    /// The sources whose writes a sink skips, because they read from the sink's own broker.
    fileprivate func skippedSources(by connector: String) -> Set<String> {
        Set(sinks.filter { $0.name == connector }.flatMap(sourcesEchoed))
    }
}
