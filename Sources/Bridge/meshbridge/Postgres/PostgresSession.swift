// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBridgeCore
import MeshPQ

/// Every connection of the bridge opens here. Its settings, locks and temporary tables belong to a
/// server session, so a pooler that shares sessions would pass them on to the user's application.
extension PostgresConnection {
    private static let timeoutSeconds: Int32 = 10
    /// Under load, a transaction pooler can assign the same session several times in a row.
    private static let probeRounds: Int = 16

    /// Connects, and verifies that no other client shares the session. It changes nothing in it.
    convenience init(url: String, credentials: Credentials, replication: String? = nil) throws {
        // The URL overrides what precedes it, and is overridden by what follows.
        let options: KeyValuePairs<String, String?> = [
            "application_name": "meshbridge", "connect_timeout": "\(Self.timeoutSeconds)",
            "keepalives_idle": "20", "keepalives_interval": "5", "tcp_user_timeout": "60000",
            "target_session_attrs": "primary",
            "sslmode": credentials.caFile.map { _ in "verify-full" }, "dbname": url,
            "client_encoding": "UTF8", "user": credentials.username,
            "password": try credentials.password(), "sslrootcert": credentials.caFile,
            "sslcert": credentials.identity?.certificate, "sslkey": credentials.identity?.key,
        ]
        let common: [(key: String, value: String?)] = Array(options)
        try self.init(common + [(key: "replication", value: replication)], expandsURL: true)
        let process: String = try serverProcess()
        // Equal ids prove a direct connection, because a pooler reports a made-up id at login.
        if process == String(PQbackendPID(handle)) { return }
        guard try keeps(process, from: PostgresConnection(common, expandsURL: true)) else {
            throw BridgeError(
                "PostgreSQL: the URL leads to a transaction pooler, which would share the bridge's "
                    + "session with other clients; connect directly or with pool_mode = session")
        }
    }

    /// The id of the server's process, also behind a pooler.
    func serverProcess() throws -> String {
        try askForProcess()
        guard try isAnswered(within: Self.timeoutSeconds) else {
            throw BridgeError(
                "PostgreSQL: no response within \(Self.timeoutSeconds) seconds; "
                    + "a pooler may have no free session")
        }
        return try takeProcess()
    }

    /// A transaction pooler either rotates its sessions, or lends this one to the other client.
    private func keeps(_ process: String, from other: PostgresConnection) throws -> Bool {
        for _ in 0..<Self.probeRounds {
            // Two clients that only took turns would each keep one of two rotating sessions.
            guard try serverProcess() == process else { return false }
            try other.askForProcess()
            _ = try other.isAnswered(within: 1)
            guard try serverProcess() == process else { return false }
            // Only a client with its own session is served ahead of one that waits for a full pool.
            guard try other.isAnswered(within: 1) else { return true }
            guard try other.takeProcess() != process else { return false }
        }
        return true
    }

    /// A WAL sender accepts only this simple form of a query.
    private func askForProcess() throws {
        try require(PQsendQuery(handle, "SELECT pg_backend_pid()") == 1)
    }

    private func isAnswered(within seconds: Int32) throws -> Bool {
        do throws(PQError) { try awaitResult(timeout: seconds) } catch {
            guard error.isTimeout else { throw error }
            return false
        }
        return true
    }

    private func takeProcess() throws -> String {
        defer { PQclear(PQgetResult(handle)) }
        return try TextRow.all(in: takeRows(of: PQgetResult(handle))).flatMap(\.texts).joined()
    }
}
