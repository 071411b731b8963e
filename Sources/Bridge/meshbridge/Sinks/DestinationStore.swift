// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Stores a sink's destination in the mesh, to detect when an operator changes the destination.
///
/// Suppose that a sink is moved from database A to database B. A still holds exported data, and an
/// order to erase data must reach every copy. A is therefore listed as a stopped sink, along with
/// the erasures that A has applied or refused. Later erasures stay pending for A until the sink is
/// moved back to A, or an operator deletes the stopped sink's status.
struct DestinationStore: Sendable {
    let destination: SinkDestination
    let mesh: MeshSession
    let monitor: Monitor

    /// Call this once the destination is open, before any delivery. An interrupted call can be
    /// repeated, and the order of its writes never credits an erasure to the wrong destination.
    func record() async throws {
        let sink: ConnectorStatus = monitor.reading.status
        let key = "destination/\(sink.name)"
        let earlier: SinkDestination? = try await load(key)
        if let earlier, !earlier.isSameTarget(as: destination) {
            try await moveToStoppedSink(earlier, sink: sink)
        }
        if earlier != destination { try await mesh.write([.put(key, json: destination)]) }
        // If the sink has returned to an old destination, remove the destination's stopped sink.
        if let stopped = destination.stoppedSinkStatus(of: sink),
            try await mesh.value(stopped.keys.status) != nil
        {
            try await deleteRecords(under: stopped.appliedErasurePrefix)
            try await mesh.write([.delete(stopped.keys.status)])
        }
    }

    private func load(_ key: String) async throws -> SinkDestination? {
        guard let value = try await mesh.value(key) else { return nil }
        do { return try MeshJSON.decode(SinkDestination.self, from: Data(value.body)) } catch {
            throw BridgeError("cannot read the record \(key); delete it: \(describe(error))")
        }
    }

    private func moveToStoppedSink(_ earlier: SinkDestination, sink: ConnectorStatus) async throws {
        if let stopped = earlier.stoppedSinkStatus(of: sink) {
            try await copyRecords(from: sink.refusedErasurePrefix, to: stopped.refusedErasurePrefix)
            try await copyRecords(from: sink.appliedErasurePrefix, to: stopped.appliedErasurePrefix)
            try await mesh.reportOrphanedTarget(stopped)
        }
        try await deleteRecords(under: sink.appliedErasurePrefix)
    }

    private func copyRecords(from old: String, to new: String) async throws {
        let writes: [BatchWrite] = try await mesh.records(under: old).map {
            BatchWrite.put(new + String($0.key.dropFirst(old.count)), $0.body, type: "text/plain")
        }
        try await mesh.write(writes)
    }

    private func deleteRecords(under prefix: String) async throws {
        try await mesh.write(mesh.records(under: prefix).map { BatchWrite.delete($0.key) })
    }
}

extension ConnectorStatus {
    fileprivate var appliedErasurePrefix: String {
        SinkSelection.receiptPrefix(bridge: bridge, connector: connector)
    }

    fileprivate var refusedErasurePrefix: String {
        SinkSelection.refusalPrefix(connector: connector)
    }
}
