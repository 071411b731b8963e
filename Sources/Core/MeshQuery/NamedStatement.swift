// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A stored SQL statement. An operator defines it for clients that may not submit their own SQL.
///
/// It is stored as JSON in `_statements@all` under its name. See the article `Queries`.
package struct NamedStatement: Hashable, Sendable {
    package static let contentType = "application/json"
    private static let parametersMax = 32
    private static let bytesMax = 16 << 10

    /// A single `SELECT` statement.
    package let sql: String
    /// The parameters for the `?` placeholders, in order.
    package let parameters: [Parameter]

    package struct Parameter: Hashable, Sendable, CustomStringConvertible {
        let name: String
        /// Whether the argument is bound as text even if it looks like a number, as in `key:text`.
        let isText: Bool

        init?(_ text: String) {
            isText = text.hasSuffix(":text")
            name = isText ? String(text.dropLast(5)) : text
            guard Name.isValid(name) else { return nil }
        }

        package var description: String { isText ? name + ":text" : name }
    }

    package init(decoding bytes: [UInt8]) throws(QueryError) {
        do {
            (sql, parameters) = try Self.read(bytes)
        } catch let failure as StrictJSON.Failure {
            throw QueryError("byte \(failure.offset): \(failure.reason)")
        } catch {
            throw QueryError("\(error)")
        }
    }

    private static func read(_ bytes: [UInt8]) throws -> (String, [Parameter]) {
        try StrictJSON.check(bytes)
        var json = try StrictJSON(bytes)
        var (sql, parameters): (String, [Parameter]) = ("", [])
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "sql": sql = try json.text()
            case "parameters":
                var elements = try json.beginArray()
                while try json.nextElement(&elements, atMost: parametersMax) {
                    let text = try json.text()
                    guard let parameter = Parameter(text),
                        !parameters.contains(where: { $0.name == parameter.name })
                    else { throw QueryError("invalid or duplicate parameter '\(text)'") }
                    parameters.append(parameter)
                }
            default: throw QueryError("unknown member '\(name)'")
            }
        }
        guard (1...bytesMax).contains(sql.utf8.count) else {
            throw QueryError("sql: one SELECT of at most \(bytesMax) bytes")
        }
        return (sql, parameters)
    }

    /// Converts a call's named arguments to values in placeholder order.
    package func arguments(
        from given: [(name: String, value: String)]
    ) throws(QueryError) -> [Scalar] {
        var values: [String: Scalar] = [:]
        for (name, text) in given {
            guard let parameter = parameters.first(where: { $0.name == name }) else {
                let names = parameters.map(\.name).joined(separator: ", ")
                let known = names.isEmpty ? "none" : names
                throw QueryError("unknown parameter '\(name)'; the statement takes \(known)")
            }
            values[name] = parameter.isText ? .text(text) : Scalar(word: text)
        }
        if let missing = parameters.first(where: { values[$0.name] == nil }) {
            throw QueryError("the parameter '\(missing.name)' is missing")
        }
        return parameters.compactMap { values[$0.name] }
    }
}
