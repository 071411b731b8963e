// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// A part of a message that a source's templates can use.
package enum MessageVariable: LosslessStringConvertible, Equatable, Sendable {
    case topic
    /// A level of the topic, counted from 1, and optionally all levels after it.
    case level(Int, includesRest: Bool)
    case key
    case id
    /// A hash of the body.
    case hash
    case header(String)
    case json([String])
    /// A field of a key that is a JSON object.
    case keyField([String])
    /// A field of the part that the setting `value` selects.
    case valueField([String])

    package init?(_ text: String) {
        // Without quotes, a name may contain anything but a dot, unlike in a query.
        let quoted = text.utf8.contains(UInt8(ascii: "\"")) ? try? FieldPath.single(text) : nil
        let names: [String] =
            quoted?.names
            ?? text.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
        guard !names.contains("") else { return nil }
        switch (names[0], names.count) {
        case ("topic", 1): self = .topic
        case ("key", 1): self = .key
        case ("id", 1): self = .id
        case ("hash", 1): self = .hash
        case ("topic", 2):
            let includesRest = names[1].hasSuffix("+")
            guard let level = Int(names[1].dropLast(includesRest ? 1 : 0)), level >= 1 else {
                return nil
            }
            self = .level(level, includesRest: includesRest)
        case ("header", 2...): self = .header(names[1...].joined(separator: ".").lowercased())
        case ("json", 2...): self = .json(Array(names[1...]))
        case ("key", 2...): self = .keyField(Array(names[1...]))
        case ("value", 2...): self = .valueField(Array(names[1...]))
        default: return nil
        }
    }

    package var description: String {
        switch self {
        case .topic: "topic"
        case .level(let level, let includesRest): "topic.\(level)\(includesRest ? "+" : "")"
        case .key: "key"
        case .id: "id"
        case .hash: "hash"
        case .header(let name): "header.\(name)"
        case .json(let path): "json.\(FieldPath(list: nil, names: path))"
        case .keyField(let path): "key.\(FieldPath(list: nil, names: path))"
        case .valueField(let path): "value.\(FieldPath(list: nil, names: path))"
        }
    }
}
