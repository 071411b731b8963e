// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshQuery
internal import MeshYAML

extension Mapping {
    /// Reads the settings that turn a source's messages into writes. `separator` splits topics.
    init(_ section: inout Section, separator: Unicode.Scalar, stateNamespace: String) throws {
        self.separator = separator
        namespace = try section.required("namespace") { text in
            let template = try Template<MessageVariable>(text)
            _ = try template.constant.map {
                try applicationNamespace($0, stateNamespace: stateNamespace)
            }
            return template
        }
        site = try section.optional("site", parse: Template.init)
        key = try section.required("key", parse: Template.init)
        id = try section.optional("id", parse: Template.init)
        operation = try section.choice(
            "operation",
            of: ["put": .put, "patch": .patch, "increment": .increment, "delete": .delete],
            default: "put")
        amount = try section.optional("amount", parse: Template.init)
        contentType = try section.text("content_type") ?? "application/json"
        filter = try section.tree("filter", parse: Self.selector)
        deleteWhen = try section.tree("delete_when", parse: Self.selector)
        allowsNoMatch = try section.flag("allow_no_match")
        let paths = try section.list("value")
        valuePaths = try section.checking("value") { try paths.map(FieldPath.single) }
        empty = try section.choice(
            "empty", of: ["put": .put, "delete": .delete, "ignore": .ignore], default: "put")
        guard (operation == .increment) == (amount != nil) else {
            throw section.failure("amount", "is required for increments, and only for them")
        }
        if deletesConditionally, operation == .increment || operation == .delete {
            throw section.failure(
                deleteWhen == nil ? "empty" : "delete_when", "needs the operation put or patch")
        }
    }

    private static func selector(_ node: YAMLNode) throws -> ValueSelector {
        guard node.mapping?.isEmpty == false else {
            throw BridgeError("must be a selector such as {op: d}, without quotes around it")
        }
        try requireOperators(in: node, under: nil)
        do { return try ValueSelector(json: json(node)) } catch let failure as StrictJSON.Failure {
            throw BridgeError("is not a valid selector: \(failure.reason)")
        }
    }

    /// Allows only operators under a field. A query reads `{price: {gt: 0}}` as `{price.gt: 0}`,
    /// and in a filter that typo would silently discard data.
    private static func requireOperators(in node: YAMLNode, under field: String?) throws {
        for item in node.sequence ?? [] { try requireOperators(in: item, under: field) }
        for entry in node.mapping ?? [] {
            let name: String = entry.key.scalar?.string ?? ""
            if name.hasPrefix("$") {
                try requireOperators(in: entry.value, under: name == "$not" ? field : nil)
            } else if let field {
                throw BridgeError(
                    "'\(name)' under '\(field)' is not an operator; operators start with $, "
                        + "as in $gt, and a nested field is written '\(field).\(name)'")
            } else {
                try requireOperators(in: entry.value, under: name)
            }
        }
    }

    /// YAML scalars become strings, except unquoted nulls, Booleans and JSON numbers.
    private static func json(_ node: YAMLNode) throws -> [UInt8] {
        func enclose(_ items: [[UInt8]], in brackets: String) -> [UInt8] {
            var bytes = Array(brackets.utf8)
            bytes.insert(contentsOf: Array(items.joined(separator: ",".utf8)), at: 1)
            return bytes
        }
        if let items = node.sequence { return enclose(try items.map(json), in: "[]") }
        if let entries = node.mapping {
            let members = try entries.map { entry -> [UInt8] in
                // YAML reads {op:d} as a key without a value, which would never match.
                guard let name = entry.key.scalar?.string, name != "<<",
                    !entry.value.isNull || entry.value.scalar?.string != ""
                else { throw BridgeError("each condition must have the form 'FIELD: VALUE'") }
                return try string(name) + [UInt8(ascii: ":")] + json(entry.value)
            }
            return enclose(members, in: "{}")
        }
        guard let scalar = node.scalar, !node.isNull else { return Array("null".utf8) }
        guard scalar.tag == nil else { throw BridgeError("cannot contain YAML tags") }
        let literal = Array(scalar.string.lowercased().utf8)
        let isLiteral = scalar.style == .plain && (try? StrictJSON.check(literal)) != nil
        return isLiteral ? literal : string(scalar.string)
    }

    private static func string(_ text: String) -> [UInt8] {
        var json: [UInt8] = []
        JSONText.append(Array(text.utf8), to: &json)
        return json
    }
}
