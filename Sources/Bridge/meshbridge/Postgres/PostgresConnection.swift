// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBridgeCore
import MeshPQ

extension PQError {
    var isDataException: Bool { sqlState.hasPrefix("22") }
    var isDivisionByZero: Bool { sqlState == "22012" }
    var isLockTimeout: Bool { sqlState == "55P03" }
    var isViolation: Bool { sqlState.hasPrefix("23") }

    /// Whether the values are at fault: a data exception, a violated constraint, an exceeded
    /// limit, or an exception raised by a trigger.
    var refusesData: Bool { ["22", "23", "54", "P0"].contains(sqlState.prefix(2)) }
}

/// The bridge's connections block, and return their results as text.
typealias PostgresConnection = PQConnection

extension PostgresConnection {
    func run(_ sql: String) throws { _ = try takeRows(of: PQexec(handle, sql)) }

    /// Runs one statement. Parameters are in binary format, which for `text` is plain UTF-8.
    @discardableResult
    func query(_ sql: String, _ parameters: [[UInt8]]) throws -> [[String]] {
        try rows(sql, parameters).map(\.texts)
    }

    func rows(_ sql: String, _ parameters: [[UInt8]]) throws -> [TextRow] {
        try run([PostgresStatement(sql: sql, parameters: parameters)]).flatMap(TextRow.all(in:))
    }

    /// Runs statements in one round trip. `names` maps the SQL of prepared ones to their names.
    func run(_ statements: [PostgresStatement], names: [String: String] = [:]) throws -> [Rows] {
        // Pipeline mode is still on only if a fatal error left results unread.
        try require(PQpipelineStatus(handle) == PQ_PIPELINE_OFF && PQenterPipelineMode(handle) == 1)
        defer { PQexitPipelineMode(handle) }
        for statement in statements {
            try enqueue(
                statement.sql, statement.parameters.map { PQParameter(bytes: $0) },
                preparedAs: statement.isPrepared ? names[statement.sql] : nil, binaryResults: false)
        }
        try sync(timeout: nil)
        return try receive(timeout: nil)
    }

    @discardableResult
    func query(_ sql: String, text parameters: String...) throws -> [[String]] {
        try query(sql, parameters.map { Array($0.utf8) })
    }

    /// Takes a session's advisory lock, or throws `Standby` if another bridge holds it.
    func takeLock(named name: String) throws {
        let sql = "SELECT pg_try_advisory_lock(hashtextextended($1::text, 0))"
        guard try query(sql, text: name) == [["t"]] else { throw Standby() }
    }

    static func identifier(_ name: String) -> String {
        let escaped = name.utf8.flatMap { $0 == UInt8(ascii: "\"") ? [$0, $0] : [$0] }
        return "\"\(String(decoding: escaped, as: UTF8.self))\""
    }
}

/// One row of a result in text format. As a string, NULL is empty.
struct TextRow {
    let names: [String]
    let cells: [[UInt8]?]

    var texts: [String] { cells.map { String(decoding: $0 ?? [], as: UTF8.self) } }

    static func all(in result: PQConnection.Rows) -> [TextRow] {
        result.cells.map { TextRow(names: result.columnNames, cells: $0) }
    }

    /// Reads the first column of this name.
    func text(_ name: String) throws -> String {
        guard let index = names.firstIndex(of: name) else {
            throw BridgeError("PostgreSQL sent no column named \(name)")
        }
        return String(decoding: cells[index] ?? [], as: UTF8.self)
    }
}

/// Encodes one-dimensional arrays in PostgreSQL's binary format.
enum PostgresArray {
    static func text<Row>(_ rows: some Collection<Row>, _ value: (Row) -> String?) -> [UInt8] {
        PQParameter.array(rows.map { value($0).map { Array($0.utf8) } }, of: 25)  // text's OID
    }

    static func bytea<Row>(_ rows: some Collection<Row>, _ value: (Row) -> [UInt8]?) -> [UInt8] {
        PQParameter.array(rows.map(value), of: 17)  // bytea's OID
    }
}
