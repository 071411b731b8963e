// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import FoundationEssentials
import Glibc
import MeshBridgeCore
import MeshPQ

/// A connection that reads a snapshot or the stream, one row at a time.
final class ReplicationConnection {
    enum Item {
        case data([UInt8])
        case timeout
        case end
    }

    private let connection: PostgresConnection
    private var handle: OpaquePointer { connection.handle }

    init(_ connection: PostgresConnection) { self.connection = connection }

    /// Connects to a WAL sender.
    convenience init(_ settings: PostgresSourceSettings) throws {
        let connection: PostgresConnection
        do {
            connection = try PostgresConnection(source: settings, replication: "database")
        } catch let error as PQError where error.message.contains("parameter: replication") {
            throw BridgeError(
                "PostgreSQL: the pooler passes on no replication connections; connect directly, "
                    + "or through PgBouncer 1.23 or later")
        }
        self.init(connection)
    }

    var socket: Int32 { PQsocket(handle) }

    /// Returns the system identifier and the timeline.
    func identifyServer() throws -> String {
        try TextRow.all(in: connection.takeRows(of: PQexec(handle, "IDENTIFY_SYSTEM")))
            .map { try $0.text("systemid") + "/" + $0.text("timeline") }.joined(separator: "/")
    }

    func startReplication(slot: String, at start: LSN, publications: Set<String>) throws {
        let names: String = publications.sorted().map(PostgresConnection.identifier).joined(
            separator: ",")
        let position = "\(String(start >> 32, radix: 16))/\(String(start & 0xFFFF_FFFF, radix: 16))"
        try run(
            """
            START_REPLICATION SLOT \(slot) LOGICAL \(position) \
            (proto_version '1', publication_names \(PostgresConnection.constant(names.utf8)))
            """)
    }

    /// Runs a command that may wait for other sessions, or starts one that sends data.
    func run(_ command: String, whileWaiting report: () -> Void = {}) throws {
        try connection.require(PQsendQuery(handle, command) == 1)
        try readResults(whileWaiting: report)
    }

    func next(until deadline: ContinuousClock.Instant) throws -> Item {
        while true {
            var buffer: UnsafeMutablePointer<CChar>?
            let count = Int(PQgetCopyData(handle, &buffer, 1))
            defer { PQfreemem(buffer) }
            switch count {
            case 1...: return .data(Array(UnsafeRawBufferPointer(start: buffer, count: count)))
            case 0: guard try fill(until: deadline) else { return .timeout }
            case -1:
                try readResults {}
                return .end
            default: throw connection.lastError
            }
        }
    }

    func confirm(_ position: LSN) throws {
        let bytes: [UInt8] = ReplicationMessage.confirmation(
            of: position, unixMs: WallClock.milliseconds)
        let queued = PQputCopyData(
            handle, bytes.map { CChar(truncatingIfNeeded: $0) }, Int32(bytes.count))
        try connection.require(queued == 1 && PQflush(handle) == 0)
    }

    private func readResults(whileWaiting report: () -> Void) throws {
        while true {
            while PQisBusy(handle) == 1 {
                if try !fill(until: .now + .seconds(2)) { report() }
            }
            guard let result = PQgetResult(handle) else { return }
            if [PGRES_COPY_OUT, PGRES_COPY_IN, PGRES_COPY_BOTH].contains(PQresultStatus(result)) {
                return PQclear(result)
            }
            _ = try connection.takeRows(of: result)
        }
    }

    /// Reads from the socket. Call it only when libpq has no whole message, to bound its buffer.
    private func fill(until deadline: ContinuousClock.Instant) throws -> Bool {
        try Task.checkCancellation()
        var socket = pollfd(fd: PQsocket(handle), events: Int16(POLLIN), revents: 0)
        let milliseconds = Int32(max(0, (deadline - .now) / .milliseconds(1)))
        let isReadable = poll(&socket, 1, milliseconds) > 0
        try connection.require(PQconsumeInput(handle) == 1)
        return isReadable
    }
}

extension PostgresConnection {
    /// Connects with fixed output formats, so that a value has the same text in every session.
    /// Like `pg_dump`, it switches off whichever timeouts the server has, so a snapshot can finish.
    convenience init(source settings: PostgresSourceSettings, replication: String? = nil) throws {
        try self.init(
            url: settings.url, credentials: settings.credentials, replication: replication)
        guard PQserverVersion(handle) >= 130_000 else {
            throw BridgeError("a source needs PostgreSQL 13 or later")
        }
        // The server would fail a whole snapshot or stream at one invalid byte.
        if PQparameterStatus(handle, "server_encoding").map({ String(cString: $0) }) == "SQL_ASCII"
        {
            try run("SET client_encoding = SQL_ASCII")
        }
        // The server's keepalives release the lock of a bridge whose host has lost power.
        try run(
            """
            SET DateStyle = ISO; SET TimeZone = UTC; SET IntervalStyle = iso_8601;
            SET extra_float_digits = 3; SET bytea_output = hex; SET row_security = off;
            SET standard_conforming_strings = on; SET jit = off; SET tcp_keepalives_idle = 20;
            SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4;
            SELECT set_config(name, '0', false) FROM pg_settings WHERE name IN (
                'statement_timeout', 'lock_timeout', 'transaction_timeout',
                'idle_in_transaction_session_timeout', 'idle_session_timeout')
            """)
    }

    /// Connects for short queries. A commit waits for the server's disk, but for no replica.
    convenience init(queries settings: PostgresSourceSettings, lockTimeout: String) throws {
        try self.init(source: settings)
        try run(
            """
            SET statement_timeout = '30s'; SET lock_timeout = '\(lockTimeout)';
            SET synchronous_commit = local
            """)
    }

    /// Runs a query that returns one JSON value. No row counts as `null`.
    func decode<Value: Decodable>(_ sql: String, text parameters: String...) throws -> Value {
        let json: String = try query(sql, parameters.map { Array($0.utf8) }).first?.first ?? "null"
        return try JSONDecoder().decode(Value.self, from: Data(json.utf8))
    }

    /// Quotes text for a statement in a session with `standard_conforming_strings`.
    static func constant(_ text: some Collection<UInt8>) -> String {
        let escaped = text.flatMap { $0 == UInt8(ascii: "'") ? [$0, $0] : [$0] }
        if let valid = String(validating: escaped, as: UTF8.self) { return "'\(valid)'" }
        return "E'\(text.map { "\\x" + String($0, radix: 16) }.joined())'"
    }
}
