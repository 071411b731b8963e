// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshIndex
import MeshQuery
import MeshReplication
import MeshYAML

/// Definitions pass through the server's own parsers here, so that none is refused halfway.
extension FleetFile.Namespace {
    init(_ node: FleetNode) throws {
        let members: [String: FleetNode] = try node.members(
            PolicySettings.optionNames + ["index", "schema"],
            required: ["audience", "writers", "merge"])
        self.init(policy: .placeholder, line: node.line)
        for name in PolicySettings.optionNames {
            guard let option = members[name] else { continue }
            policy = try option.locating {
                try policy.applying([name: try option.text()], prefix: "")
            }
        }
        statesRetention = members["retain"] != nil
        index = try members["index"].map(Self.index)
        guard let document = members["schema"] else { return }
        guard policy.policy.merge != .counter else {
            throw document.error("counters cannot have a schema")
        }
        // Converting what aliases have multiplied would take seconds.
        let isSmall: Bool = document.yaml.byteCount <= Record.bodyBytesMax
        guard let bytes: [UInt8] = isSmall ? Array(try document.json().utf8) : nil,
            bytes.count <= Record.bodyBytesMax
        else {
            throw document.error("the schema exceeds \(Record.bodyBytesMax) bytes as JSON")
        }
        _ = try document.locating { try ValueSchema(stored: bytes) }
        schema = bytes
    }

    private static func index(_ node: FleetNode) throws -> IndexDefinition {
        let members: [String: FleetNode] = try node.members([
            "fields", "text", "trigrams", "locale",
        ])
        let fields: [String] =
            try members["fields"]?.list(of: "a path with an optional :number, :text or :boolean") {
                IndexDefinition.Field($0) != nil
            } ?? []
        let texts: [String] = try members["text"]?.list(of: "a path") { FieldPath($0) != nil } ?? []
        let index = IndexDefinition(
            fields: fields.compactMap { .init($0) }, texts: texts.compactMap { FieldPath($0) },
            tokenizer: try members["trigrams"]?.flag() == true ? .trigrams : .words,
            locale: try members["locale"]?.text())
        _ = try node.locating { try IndexDefinition(decoding: index.encoded) }
        if let locale = index.locale, !Collation.isKnown(locale: locale) {
            throw (members["locale"] ?? node).error("unknown locale; use a tag such as sv or de-AT")
        }
        return index
    }
}

extension FleetFile.Statement {
    init(_ node: FleetNode) throws {
        let members: [String: FleetNode] =
            node.yaml.mapping == nil
            ? [:] : try node.members(["sql", "parameters"], required: ["sql"])
        self.init(
            sql: try (members["sql"] ?? node).text(),
            parameters: try members["parameters"]?.list(of: "a name") ?? [], line: node.line)
        let names: String = parameters.map { Scalar.text($0).json }.joined(separator: ",")
        let document: String = "{\"sql\":\(Scalar.text(sql).json),\"parameters\":[\(names)]}"
        _ = try node.locating { try NamedStatement(decoding: Array(document.utf8)) }
    }
}
