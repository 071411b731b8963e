// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshYAML

/// A value to write as YAML. Text is quoted wherever another reader might give it another type.
enum YAMLValue {
    typealias Member = (key: String, value: YAMLValue)

    case text(String)
    /// A number, a Boolean or null.
    case literal(String)
    case list([YAMLValue])
    case map([Member])

    private static let columnsMax: Int = 100

    init(reading json: inout StrictJSON) throws {
        switch json.kind {
        case .text: self = .text(try json.text())
        case .null, .bool, .number: self = .literal(String(decoding: try json.raw(), as: UTF8.self))
        case .array:
            var position: StrictJSON.Elements = try json.beginArray()
            var items: [YAMLValue] = []
            while try json.nextElement(&position) { items.append(try Self(reading: &json)) }
            self = .list(items)
        case .object:
            var position: StrictJSON.Members = try json.beginObject()
            var members: [Member] = []
            while let key = try json.nextMember(&position) {
                members.append((key, try Self(reading: &json)))
            }
            self = .map(members)
        }
    }

    /// The lines of a map. Its members, and the members of those, each begin a line.
    var document: [String] { block(indent: "") ?? [flow] }

    /// Nil if the value has no form on several lines.
    private func block(indent: String) -> [String]? {
        let rows: [(head: String, value: YAMLValue)] =
            switch self {
            case .map(let members): members.map { ("\(indent)\(Self.scalar($0.key)):", $0.value) }
            case .list(let items): items.map { ("\(indent)-", $0) }
            case .text, .literal: []
            }
        guard !rows.isEmpty else { return nil }
        return rows.flatMap { head, value -> [String] in
            let line: String = "\(head) \(value.flow)"
            guard indent.isEmpty || line.utf8.count > Self.columnsMax,
                let lines = value.block(indent: indent + "  ")
            else { return [line] }
            return [head] + lines
        }
    }

    private var flow: String {
        switch self {
        case .text(let text): Self.scalar(text)
        case .literal(let text): text
        case .list(let items): "[\(items.map(\.flow).joined(separator: ", "))]"
        case .map(let members):
            "{\(members.map { "\(Self.scalar($0.key)): \($0.value.flow)" }.joined(separator: ", "))}"
        }
    }

    private static func scalar(_ text: String) -> String {
        let word: String = text.lowercased()
        let isPlain: Bool =
            Name.isValid(text) && text.first?.isLetter == true && word != "null"
            && SettingsText.flagWords[word] == nil
        return isPlain ? text : "\"\(text.unicodeScalars.map(escaped).joined())\""
    }

    private static func escaped(_ scalar: Unicode.Scalar) -> String {
        switch scalar {
        case "\"", "\\": return "\\\(scalar)"
        case "\n": return "\\n"
        case " "..."~": return String(scalar)
        default:
            let properties: Unicode.Scalar.Properties = scalar.properties
            if properties.isGraphemeBase, !properties.isWhitespace { return String(scalar) }
            let digits = String(scalar.value, radix: 16)
            return "\\U" + String(repeating: "0", count: 8 - digits.count) + digits
        }
    }
}
