// SPDX-License-Identifier: Apache-2.0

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

    package init?(_ text: String) {
        let names = text.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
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
        case .json(let path): "json." + path.joined(separator: ".")
        }
    }

    /// - Parameter separator: divides the levels of the topic.
    func value(in message: Message, separator: Unicode.Scalar) throws(BridgeError) -> String {
        var value: String?
        switch self {
        case .topic: value = message.topic
        case .level(let level, let includesRest):
            let levels = message.topic.unicodeScalars
                .split(separator: separator, omittingEmptySubsequences: false).dropFirst(level - 1)
            value = levels.prefix(includesRest ? .max : 1).map(String.init).joined(separator: "/")
        case .key: value = message.key.flatMap { String(validating: $0, as: UTF8.self) }
        case .id: value = message.id
        case .hash: value = Fingerprint.of([], body: message.body ?? [])
        case .header(let name): value = message.headers[name]
        case .json(let path):
            guard let object = JSONObject(message.body ?? []) else {
                throw BridgeError("{\(self)} needs a body that is a valid JSON object")
            }
            value = object.scalar(at: path)
        }
        guard let value, !value.isEmpty else {
            throw BridgeError("the message has no text for {\(self)}")
        }
        return value
    }
}
