// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What the values of a namespace have to be: a part of JSON Schema.
///
/// It is a record of `_schemas@all` under the namespace's name. A server checks what its own apps
/// write, and never what peers send: a till with last year's program goes on selling. A keyword
/// that is not checked here is refused, so that nobody relies on it.
///
/// Source: JSON Schema, draft 2020-12.
package struct ValueSchema: Sendable {
    /// The media type of the record.
    package static let contentType = "application/schema+json"
    private static let nodesMax = 1000

    /// Why a value is refused.
    package struct Violation: Error, Equatable, CustomStringConvertible {
        package let description: String
    }

    enum Kind: String, Sendable, CaseIterable {
        case object, array, string, number, integer, boolean, null
    }

    /// What is asked of one place.
    struct Node: Sendable {
        var isNever = false
        var kinds: Set<Kind> = []
        var options: [Scalar] = []
        var properties: [String: Node] = [:]
        var required: [String] = []
        /// Of members that `properties` does not name; none for anything.
        var others: [Node] = []
        /// Of each element; none for anything.
        var items: [Node] = []
        var itemCounts = 0...Int.max
        var lengths = 0...Int.max
        var least = -Double.infinity
        var most = Double.infinity
        /// What a number has to be more than, and less than.
        var above = -Double.infinity
        var below = Double.infinity
        var pattern: Pattern?
    }

    private let root: Node

    /// Whether a media type is JSON's, or one that is written in it (RFC 6839, §3.1).
    package static func isJSON(_ type: String) -> Bool {
        let name = type.prefix { $0 != ";" && $0 != " " }.lowercased()
        return name == "application/json" || name.hasSuffix("+json")
    }

    /// Reads the body of a record.
    package init(decoding bytes: [UInt8]) throws(QueryRefusal) {
        do {
            try StrictJSON.check(bytes)
            var reader = SchemaReader(json: try StrictJSON(bytes), left: Self.nodesMax)
            root = try reader.node()
        } catch let failure as StrictJSON.Failure {
            throw QueryRefusal("byte \(failure.offset): \(failure.reason)")
        } catch let refusal as QueryRefusal { throw refusal } catch {
            throw QueryRefusal("\(error)")
        }
    }

    /// Checks a value.
    ///
    /// - Parameter isPatch: whether it is only what changes of an object (RFC 7396): null takes a
    ///   member away, and what is missing may be at another server.
    package func check(_ bytes: [UInt8], isPatch: Bool = false) throws(Violation) {
        do {
            var json = try StrictJSON(bytes)
            try Self.check(&json, root, place: "the value", isPatch: isPatch)
        } catch let violation as Violation { throw violation } catch let failure
            as StrictJSON.Failure
        {
            throw Violation(description: "byte \(failure.offset): \(failure.reason)")
        } catch { throw Violation(description: "\(error)") }
    }

    private static func check(
        _ json: inout StrictJSON, _ node: Node, place: String, isPatch: Bool
    ) throws {
        func refuse(_ why: String) -> Violation { Violation(description: "\(place) \(why)") }
        if node.isNever { throw refuse("is not allowed") }
        let kind = json.kind
        if kind == .object || kind == .array {
            let known: Kind = kind == .object ? .object : .array
            guard node.kinds.isEmpty || node.kinds.contains(known) else {
                throw refuse("is an \(known.rawValue), not \(names(node.kinds))")
            }
            guard node.options.isEmpty else { throw refuse("is not one of the allowed values") }
            return kind == .object
                ? try checkObject(&json, node, place: place, isPatch: isPatch)
                : try checkArray(&json, node, place: place)
        }
        let value = try scalar(&json)
        guard node.kinds.isEmpty || node.kinds.contains(where: { value.isOf($0) }) else {
            throw refuse("is \(value.kind.rawValue), not \(names(node.kinds))")
        }
        guard node.options.isEmpty || node.options.contains(value) else {
            let options = node.options.map { "\"\($0.words)\"" }.joined(separator: ", ")
            throw refuse("is \"\(value.words)\", not one of \(options)")
        }
        switch value {
        case .number(let number):
            guard number >= node.least, number > node.above else {
                throw refuse("is \(value.words), below the allowed range")
            }
            guard number <= node.most, number < node.below else {
                throw refuse("is \(value.words), above the allowed range")
            }
        case .text(let text):
            guard node.lengths.contains(text.unicodeScalars.count) else {
                throw refuse(
                    "has \(text.unicodeScalars.count) characters, outside the allowed range")
            }
            guard let pattern = node.pattern else { break }
            guard text.unicodeScalars.count <= Pattern.textLengthMax else {
                throw refuse(
                    "is too long to match against a pattern; the limit is \(Pattern.textLengthMax) characters"
                )
            }
            if !pattern.isFound(in: text) {
                throw refuse("does not match \(pattern.text)")
            }
        case .bool, .null: break
        }
    }

    private static func checkObject(
        _ json: inout StrictJSON, _ node: Node, place: String, isPatch: Bool
    ) throws {
        let prefix = place == "the value" ? "" : place + "."
        var (members, missing) = (try json.beginObject(), isPatch ? [] : node.required)
        while let name = try json.nextMember(&members) {
            if isPatch, json.kind == .null {
                guard !node.required.contains(name) else {
                    throw Violation(
                        description: "\(prefix)\(name) is required and cannot be removed")
                }
                _ = try json.isNull()
                continue
            }
            missing.removeAll { $0 == name }
            guard let below = node.properties[name] ?? node.others.first else {
                try json.skipValue()
                continue
            }
            try check(&json, below, place: prefix + name, isPatch: isPatch)
        }
        if let name = missing.first { throw Violation(description: "\(prefix)\(name) is missing") }
    }

    private static func checkArray(
        _ json: inout StrictJSON, _ node: Node, place: String
    ) throws {
        var (elements, count) = (try json.beginArray(), 0)
        while try json.nextElement(&elements) {
            if let item = node.items.first {
                try check(&json, item, place: "\(place)[\(count)]", isPatch: false)
            } else {
                try json.skipValue()
            }
            count += 1
        }
        guard node.itemCounts.contains(count) else {
            throw Violation(
                description: "\(place) has \(count) elements, outside the allowed range")
        }
    }

    private static func names(_ kinds: Set<Kind>) -> String {
        kinds.map(\.rawValue).sorted().joined(separator: " or ")
    }

    static func scalar(_ json: inout StrictJSON) throws -> Scalar {
        switch json.kind {
        case .text: return .text(try json.text())
        case .bool: return .bool(try json.bool())
        case .null:
            _ = try json.isNull()
            return .null
        case .number, .object, .array:
            guard let number = Double(String(decoding: try json.raw(), as: UTF8.self)) else {
                throw json.failure("expected a string, a number, true, false or null")
            }
            return .number(number)
        }
    }
}

extension Scalar {
    fileprivate var kind: ValueSchema.Kind {
        switch self {
        case .null: .null
        case .bool: .boolean
        case .number: .number
        case .text: .string
        }
    }

    fileprivate func isOf(_ kind: ValueSchema.Kind) -> Bool {
        if case .number(let number) = self, kind == .integer { return number == number.rounded() }
        return self.kind == kind
    }
}
