// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOCore
internal import NIOHTTP1

/// `/v1/sql` and `/v1/statements`.
struct SQLResource: Sendable {
    let statements: SQLStatements

    func post(_ call: Call) async throws -> Response {
        try SQLStatements.requireAdHoc(call.access)
        let request: SQLRequest
        do { request = try SQLRequest(reading: call.request.body) } catch let refusal
            as QueryRefusal
        {
            throw Problem(.badSelector, refusal.description)
        }
        let table = try await statements.run(
            request.sql, arguments: request.parameters,
            timeout: request.seconds.map { .seconds($0) },
            as: call.access)
        return respond(with: table, to: call)
    }

    func list(_ call: Call) throws -> Response {
        try .json(StatementsView(statements: try statements.all(as: call.access)))
    }

    func run(_ call: Call) async throws -> Response {
        let table = try await statements.run(
            named: call.name, values: try call.request.parameters(), as: call.access)
        return respond(with: table, to: call)
    }

    func put(_ call: Call) async throws -> Response {
        try await statements.define(call.request.body, named: call.name)
        return Response(status: .noContent)
    }

    func delete(_ call: Call) async throws -> Response {
        try await statements.remove(named: call.name)
        return Response(status: .noContent)
    }

    private func respond(with table: SQLStatements.Table, to call: Call) -> Response {
        guard call.accepts("text/csv") else {
            return .json(bytes: ByteBuffer(bytes: TableWriter.json(table)))
        }
        return Response(
            status: .ok, headers: [.contentType: "text/csv"],
            body: .bytes(ByteBuffer(bytes: TableWriter.csv(table))))
    }
}

/// The body of `POST /v1/sql`.
struct SQLRequest {
    /// The longest timeout that a request may ask for.
    static let secondsMax: Int64 = 30

    var sql = ""
    var parameters: [Scalar] = []
    /// The timeout; nil for the default.
    var seconds: Int?

    init(reading bytes: [UInt8]) throws {
        try StrictJSON.check(bytes)
        var json = try StrictJSON(bytes)
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "sql": sql = try json.text()
            case "params": parameters = try QueryReader.scalars(&json)
            case "seconds":
                let number = try json.integer()
                guard (1...Self.secondsMax).contains(number) else {
                    throw QueryRefusal("'seconds' must be 1 to \(Self.secondsMax)")
                }
                seconds = Int(number)
            default: throw QueryRefusal("unknown member '\(name)'")
            }
        }
    }
}

/// Encodes the rows of a statement.
private enum TableWriter {
    static func json(_ table: SQLStatements.Table) -> [UInt8] {
        var bytes = Array("{\"columns\":".utf8)
        list(table.columns.map { .text($0) }, &bytes)
        bytes += Array(",\"rows\":[".utf8)
        for (index, row) in table.rows.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            list(row, &bytes)
        }
        return bytes + Array("],\"cut\":\(table.isTruncated),\"v\":\(meshAPIVersion)}".utf8)
    }

    private static func list(_ values: [Scalar], _ bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "["))
        for (index, value) in values.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            QueryWriter.append(value, &bytes)
        }
        bytes.append(UInt8(ascii: "]"))
    }

    /// RFC 4180.
    static func csv(_ table: SQLStatements.Table) -> [UInt8] {
        func line(_ cells: [String]) -> String {
            cells.map { cell in
                // With an accent behind it a quote is another character to Swift, not to others.
                let scalars = cell.unicodeScalars
                guard scalars.contains(where: { ",\"\r\n".unicodeScalars.contains($0) }) else {
                    return cell
                }
                var quoted = String.UnicodeScalarView()
                for scalar in scalars { quoted += scalar == "\"" ? [scalar, scalar] : [scalar] }
                return "\"\(String(quoted))\""
            }.joined(separator: ",") + "\r\n"
        }
        return Array(
            (line(table.columns) + table.rows.map { line($0.map(\.words)) }.joined()).utf8)
    }
}
