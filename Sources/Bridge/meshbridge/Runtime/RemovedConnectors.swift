// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Cleans up after connectors that still have a status record but are no longer configured.
struct RemovedConnectors: Sendable {
    let settings: BridgeSettings
    let instance: String
    let mesh: MeshSession

    /// Warns about the data or the replication slot that each has left behind.
    ///
    /// - Parameter retiring: whether to delete the records that no operator needs any more.
    func review(retiring: Bool) async throws {
        var removed: [ConnectorStatus] = try await statuses()
        let endedCount: Int = removed.partition { $0.instance != instance && $0.state != .stopped }
        try await cleanUp(Array(removed[..<endedCount]), retiring: retiring)
        // Another process of this name may still run the rest. Its clock may be wrong, so only a
        // status that stays unchanged proves that it has ended. Polling notices an outage of the
        // mesh, which silences a live process too.
        var silent: [ConnectorStatus] = Array(removed[endedCount...])
        let deadline: ContinuousClock.Instant = .now + StatusWatch.silenceMax
        while !silent.isEmpty, .now < deadline {
            try await Task.sleep(for: StatusClaim.reportInterval)
            silent = try await statuses().filter(silent.contains)
        }
        try await cleanUp(silent, retiring: retiring)
    }

    private func statuses() async throws -> [ConnectorStatus] {
        try await mesh.statuses(under: ConnectorKeys.statusPrefix).filter(settings.hasRemoved)
    }

    private func cleanUp(_ statuses: [ConnectorStatus], retiring: Bool) async throws {
        for status in statuses {
            if status.secondary != true { try await reportLeftovers(of: status) }
            if retiring, status.deadLetters == 0, status.gap == nil { try await retire(status) }
        }
    }

    private func reportLeftovers(of status: ConnectorStatus) async throws {
        if let orphan = status.asRemovedSink { try await mesh.reportOrphanedTarget(orphan) }
        guard status.direction == .source, status.type == "postgres" else { return }
        let identity: BridgeIdentity = try await mesh.identify()
        let state = MirrorState(mesh: mesh, identity: identity, source: status.connector, ack: nil)
        var advice = "drop it; its name starts with \(ReplicationNames.slotPrefix(of: identity))"
        if let position = try await state.load().checkpoint.position {
            let slot: String =
                position.slot ?? ReplicationNames.slot(of: status.connector, identity: identity)
            advice = "run: SELECT pg_drop_replication_slot('\(slot)');"
        }
        Log.warning(
            status.connector,
            "the source was removed; if this bridge has no other in that database, "
                + "its slot retains WAL until you \(advice)")
    }

    private func retire(_ status: ConnectorStatus) async throws {
        let keys: ConnectorKeys = status.keys
        if status.secondary == true { return try await mesh.write([.delete(keys.secondaryStatus)]) }
        try await mesh.write([.delete(keys.control(.pause)), .delete(keys.control(.skip))])
        guard status.direction == .source else { return }
        try await mesh.write([.delete(keys.session), .delete(keys.status)])
        Log.info(status.connector, "retired")
    }
}

extension MeshSession {
    /// Stores and logs the status of a target that still holds data but no longer has a sink.
    func reportOrphanedTarget(_ status: ConnectorStatus) async throws {
        let site: String = try await identify().site
        let command = "meshctl delete \(namespace) \(status.keys.status) --site \(site)"
        let message = "\(status.error ?? "stopped"); remove the data there, then run: \(command)"
        var status: ConnectorStatus = status
        status.error = message
        try await write([.put(status.keys.status, json: status)])
        Log.warning(status.connector, message)
    }
}
