// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Names the subject, topic or routing key of an event.
package struct Route: Sendable {
    package enum Variable: String, LosslessStringConvertible, Sendable {
        case namespace, site, key

        package init?(_ name: String) { self.init(rawValue: name) }
        package var description: String { rawValue }
    }

    /// A broker's rules for names.
    package enum Syntax: Sendable {
        /// NATS and AMQP: dots separate the levels.
        case dotted
        /// MQTT: slashes separate the levels.
        case slashed
        /// Kafka: letters, digits, `.`, `_` and `-`.
        case kafka
    }

    package let template: Template<Variable>
    private let syntax: Syntax

    package init(_ text: String, syntax: Syntax) throws(BridgeError) {
        template = try Template(text)
        self.syntax = syntax
        let sample = template.render { _ in "x" }
        let isValid =
            switch syntax {
            case .dotted:
                sample.utf8.allSatisfy { $0 > 32 && !"*>#".utf8.contains($0) }
                    && !sample.split(separator: ".", omittingEmptySubsequences: false).contains("")
            case .slashed: sample.utf8.allSatisfy { $0 >= 32 && !"+#".utf8.contains($0) }
            case .kafka: sample.utf8.allSatisfy { Self.isPlain($0) || $0 == UInt8(ascii: ".") }
            }
        guard isValid else {
            throw BridgeError("'\(text)' has a wildcard, an empty level or an invalid character")
        }
        if syntax == .kafka, template.variables.contains(.key) {
            throw BridgeError("a Kafka topic cannot contain {key}")
        }
    }

    /// The event's destination. A variable that the event lacks becomes `_`.
    package func destination(of event: FeedEvent) -> String {
        template.render { variable in
            switch variable {
            case .namespace: event.namespace
            case .site: Self.escape(event.site ?? "_", syntax: syntax)
            case .key: Self.escape(event.key ?? "_", syntax: syntax)
            }
        }
    }

    /// Percent-encodes every byte that could act as a wildcard or as protocol syntax.
    package static func escape(_ text: String, syntax: Syntax) -> String {
        func isKept(_ byte: UInt8) -> Bool {
            isPlain(byte) || byte == UInt8(ascii: "/")
                || (byte == UInt8(ascii: ".") && syntax != .dotted)
        }
        if text.utf8.allSatisfy(isKept) { return text }
        return text.utf8.map { byte in
            if isKept(byte) { return String(Unicode.Scalar(byte)) }
            return (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "_", "-": true
        default: false
        }
    }
}
