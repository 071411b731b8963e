// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A statement in SQL that an operator has written for others, who may run it and write no other.
///
/// It is a record of `_statements@all` under its name, in JSON. Layout: the article `Queries`.
package struct NamedStatement: Hashable, Sendable {
    /// The media type of the record.
    package static let contentType = "application/json"
    private static let parametersMax = 32
    private static let bytesMax = 16 << 10

    /// One `SELECT`.
    package let sql: String
    /// What fills the places marked `?`, in their order.
    package let parameters: [Parameter]

    /// A name that a call gives a value.
    package struct Parameter: Hashable, Sendable, CustomStringConvertible {
        let name: String
        /// Whether a value of digits alone is text too: `key:text`.
        let isText: Bool

        init?(_ text: String) {
            isText = text.hasSuffix(":text")
            name = isText ? String(text.dropLast(5)) : text
            guard Name.isValid(name) else { return nil }
        }

        package var description: String { isText ? name + ":text" : name }
    }

    /// Reads the body of a record.
    package init(decoding bytes: [UInt8]) throws(QueryRefusal) {
        do {
            (sql, parameters) = try Self.read(bytes)
        } catch let failure as StrictJSON.Failure {
            throw QueryRefusal("byte \(failure.offset): \(failure.reason)")
        } catch let refusal as QueryRefusal { throw refusal } catch {
            throw QueryRefusal("\(error)")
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
                    else { throw QueryRefusal("invalid or duplicate parameter '\(text)'") }
                    parameters.append(parameter)
                }
            default: throw QueryRefusal("unknown member '\(name)'")
            }
        }
        guard (1...bytesMax).contains(sql.utf8.count) else {
            throw QueryRefusal("sql: one SELECT of at most \(bytesMax) bytes")
        }
        return (sql, parameters)
    }

    /// The values of a call, in the order of the places that they fill.
    package func arguments(
        from given: [(name: String, value: String)]
    ) throws(QueryRefusal) -> [Scalar] {
        var values: [String: Scalar] = [:]
        for (name, text) in given {
            guard let parameter = parameters.first(where: { $0.name == name }) else {
                let names = parameters.map(\.name).joined(separator: ", ")
                let known = names.isEmpty ? "none" : names
                throw QueryRefusal(
                    "unknown parameter '\(name)'; the statement takes \(known)")
            }
            values[name] = parameter.isText ? .text(text) : Scalar(word: text)
        }
        if let missing = parameters.first(where: { values[$0.name] == nil }) {
            throw QueryRefusal("the parameter '\(missing.name)' is missing")
        }
        return parameters.compactMap { values[$0.name] }
    }
}
