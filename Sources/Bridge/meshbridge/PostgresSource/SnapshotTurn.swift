// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// A source's permission to take a snapshot, for which it may open two connections of its own.
struct SnapshotTurn: Sendable {
    let instance: DatabaseInstance
    let server: String
    let sharedSlot: String
    let slotToCreate: String?

    func connect(_ settings: PostgresSourceSettings) throws -> PostgresConnection {
        let connection = try PostgresConnection(queries: settings, lockTimeout: "5s")
        guard try DatabaseInstance(of: connection) == instance else {
            throw BridgeError.otherServer
        }
        return connection
    }

    /// Creates the slot if it is missing. That waits for the open write transactions of the server.
    func createSlot(_ settings: PostgresSourceSettings, whileWaiting report: () -> Void) throws {
        guard let slotToCreate else { return }
        try ReplicationConnection(settings).run(
            "CREATE_REPLICATION_SLOT \(slotToCreate) LOGICAL pgoutput NOEXPORT_SNAPSHOT",
            whileWaiting: report)
    }
}
