// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBridgeCore

/// A blocking libpq connection.
final class PostgresConnection {
    struct Failure: Error, CustomStringConvertible {
        let sqlState: String
        let description: String

        var isDataException: Bool { sqlState.hasPrefix("22") }
        var isDivisionByZero: Bool { sqlState == "22012" }
        var isViolation: Bool { sqlState.hasPrefix("23") }

        /// Whether the values are at fault: a data exception, a violated constraint, an exceeded
        /// limit, or an exception raised by a trigger.
        var refusesData: Bool { ["22", "23", "54", "P0"].contains(sqlState.prefix(2)) }
    }

    let handle: OpaquePointer

    convenience init(_ settings: PostgresSettings) throws {
        try self.init(url: settings.url, credentials: settings.credentials)
    }

    init(url: String, credentials: Credentials, replication: String? = nil) throws {
        // The URL overrides what precedes it, and is overridden by what follows.
        let options: KeyValuePairs<String, String?> = [
            "application_name": "meshbridge", "connect_timeout": "10", "keepalives_idle": "20",
            "keepalives_interval": "5", "tcp_user_timeout": "60000",
            "sslmode": credentials.caFile.map { _ in "verify-full" }, "dbname": url,
            "client_encoding": "UTF8", "user": credentials.username,
            "password": try credentials.password(), "sslrootcert": credentials.caFile,
            "sslcert": credentials.identity?.certificate, "sslkey": credentials.identity?.key,
            "replication": replication,
        ]
        let handle = Arena.with { arena in
            PQconnectdbParams(
                options.map { arena.string($0.key) } + [nil],
                options.map { arena.string($0.value) } + [nil], 1)
        }
        guard let handle else { throw BridgeError("PostgreSQL: out of memory") }
        self.handle = handle
        try requireConnected()
        PQsetNoticeProcessor(handle, { _, _ in }, nil)
    }

    deinit { PQfinish(handle) }

    func requireConnected() throws {
        guard PQstatus(handle) == CONNECTION_OK, PQconsumeInput(handle) == 1 else {
            throw BridgeError("PostgreSQL: \(String(cString: PQerrorMessage(handle)))")
        }
    }

    /// Runs statements that have no parameters.
    func run(_ sql: String) throws { _ = try rows(of: PQexec(handle, sql)) }

    /// Runs one statement. Parameters are in binary format, which for `text` is plain UTF-8.
    @discardableResult
    func query(_ sql: String, _ parameters: [[UInt8]]) throws -> [[String]] {
        try Arena.with { arena in
            let result = PQexecParams(
                handle, sql, Int32(parameters.count), nil,
                parameters.map { UnsafePointer(arena.copy($0)) },
                parameters.map { Int32($0.count) }, parameters.map { _ in 1 }, 0)
            return try rows(of: result)
        }
    }

    @discardableResult
    func query(_ sql: String, text parameters: String...) throws -> [[String]] {
        try query(sql, parameters.map { Array($0.utf8) })
    }

    func rows(of result: OpaquePointer?) throws -> [[String]] {
        defer { PQclear(result) }
        guard [PGRES_COMMAND_OK, PGRES_TUPLES_OK].contains(PQresultStatus(result)) else {
            func field(_ code: Unicode.Scalar) -> String? {
                String(nullable: PQresultErrorField(result, Int32(code.value)))
            }
            let message = field("M") ?? String(cString: PQerrorMessage(handle))
            throw Failure(sqlState: field("C") ?? "", description: "PostgreSQL: \(message)")
        }
        return (0..<PQntuples(result)).map { row in
            (0..<PQnfields(result)).map { String(cString: PQgetvalue(result, row, $0)) }
        }
    }

    /// Quotes a name for use in a statement.
    static func identifier(_ name: String) -> String {
        let escaped = name.utf8.flatMap { $0 == UInt8(ascii: "\"") ? [$0, $0] : [$0] }
        return "\"\(String(decoding: escaped, as: UTF8.self))\""
    }
}

/// Encodes one-dimensional arrays in PostgreSQL's binary format.
enum PostgresArray {
    static func text<Row>(_ rows: some Collection<Row>, _ value: (Row) -> String?) -> [UInt8] {
        encode(rows, typeID: 25) { value($0)?.utf8 }
    }

    static func bytea<Row>(_ rows: some Collection<Row>, _ value: (Row) -> [UInt8]?) -> [UInt8] {
        encode(rows, typeID: 17, value: value)
    }

    private static func encode<Row>(
        _ rows: some Collection<Row>, typeID: Int, value: (Row) -> (some Collection<UInt8>)?
    ) -> [UInt8] {
        var bytes: [UInt8] = []
        func append(_ number: Int) { withUnsafeBytes(of: Int32(number).bigEndian) { bytes += $0 } }
        // Dimensions, whether there may be nulls, element type, length and lower bound.
        for number in [1, 1, typeID, rows.count, 1] { append(number) }
        for row in rows {
            let element = value(row)
            append(element?.count ?? -1)
            if let element { bytes += element }
        }
        return bytes
    }
}
