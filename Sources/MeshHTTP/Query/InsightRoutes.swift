// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshIndex
internal import MeshQuery
internal import NIOCore
internal import NIOHTTP1

/// Statements in SQL, for operators who want to know, and for apps that were given `_sql`.
extension Routes {
    private static let insightTime = Duration.milliseconds(250)

    func insight(_ call: Call) throws -> Answer {
        guard call.access.mayWriteStatements else {
            throw Problem.forbidden("only on the admin socket, or with a token that allows _sql")
        }
        let question: InsightQuestion
        do { question = try InsightQuestion(reading: call.request.body) } catch {
            throw problem(error)
        }
        let names = try indexes(call.access).indexes.map(\.namespace)
        let time = question.seconds.map { Duration.seconds($0) } ?? Self.insightTime
        return rows(of: question.sql, question.parameters, over: names, call, within: time)
    }

    /// Runs a statement on a thread that may wait.
    func rows(
        of sql: String, _ arguments: [Scalar], over names: [String], _ call: Call,
        within time: Duration
    ) -> Answer {
        let type = call.request.headers[.accept]
        let isOperator = call.access.isAdmin
        return .later {
            let rows: InsightRows
            do {
                rows = try await index.turns.take(isOperator: isOperator) {
                    try index.insight(sql, arguments, over: names, within: time)
                }
            } catch let refusal as InsightRefusal {
                throw Problem(.badSelector, refusal.reason)
            } catch is InsightsBusy {
                throw Problem(.busy, "too many statements wait to be answered")
            } catch { throw problem(error) }
            if Accept.names("text/csv", in: type) {
                return Response(
                    status: .ok, headers: [.contentType: "text/csv"],
                    body: .bytes(ByteBuffer(bytes: InsightWriter.csv(rows))))
            }
            return Self.json(bytes: ByteBuffer(bytes: InsightWriter.json(rows)))
        }
    }
}

/// A statement as it comes.
struct InsightQuestion {
    /// For how long it may run, at most.
    static let secondsMax: Int64 = 30

    var sql = ""
    var parameters: [Scalar] = []
    /// For how long it may run; a moment if nil.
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
                    throw QueryRefusal("seconds is 1 to \(Self.secondsMax)")
                }
                seconds = Int(number)
            default: throw QueryRefusal("there is no member '\(name)' here")
            }
        }
    }
}

enum InsightWriter {
    static func json(_ answer: InsightRows) -> [UInt8] {
        var bytes = Array("{\"columns\":".utf8)
        list(answer.columns.map { .text($0) }, &bytes)
        bytes += Array(",\"rows\":[".utf8)
        for (index, row) in answer.rows.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            list(row, &bytes)
        }
        return bytes + Array("],\"cut\":\(answer.isCut),\"v\":\(meshAPIVersion)}".utf8)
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
    static func csv(_ answer: InsightRows) -> [UInt8] {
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
            (line(answer.columns) + answer.rows.map { line($0.map(\.words)) }.joined()).utf8)
    }
}
