// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBridgeCore
import MeshPQ

extension PostgresConnection {
    private static let processQuery = "SELECT pg_backend_pid()"

    /// Throws if a pooler shares server sessions, and with them advisory locks, between clients.
    func requireOwnSession(connectAgain: () throws -> PostgresConnection) async throws {
        let process = try query(Self.processQuery, [])
        // Equal ids prove a direct connection, because a pooler reports a made-up id at login.
        if process == [[String(PQbackendPID(handle))]] { return }
        // Open a second connection for comparison. That may fail if a session pool is full.
        var other = try? connectAgain()
        // A transaction pooler either rotates its sessions, or lends ours to the other client.
        for _ in 1...3 {
            let own = try query(Self.processQuery, [])
            let foreign = try await other?.processUnlessQueued()
            if foreign == nil { other = nil }
            guard own == process, foreign != process else {
                throw BridgeError(
                    """
                    PostgreSQL: the URL leads to a transaction pooler, which cannot hold the \
                    sink's lock; connect directly or with pool_mode = session
                    """)
            }
        }
    }

    private func processUnlessQueued() async throws -> [[String]]? {
        guard PQsendQuery(handle, Self.processQuery) == 1 else { return nil }
        let deadline = ContinuousClock.now + .seconds(2)
        while PQconsumeInput(handle) == 1, PQisBusy(handle) == 1 {
            guard .now < deadline else { return nil }
            try await Task.sleep(for: .milliseconds(5))
        }
        defer { PQclear(PQgetResult(handle)) }
        return try? TextRow.all(in: takeRows(of: PQgetResult(handle))).map(\.texts)
    }
}
