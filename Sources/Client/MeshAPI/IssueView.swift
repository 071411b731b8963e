// SPDX-License-Identifier: Apache-2.0

/// A health issue. Programs should act on `code`, `subject` and `parameters`; the text may change.
public struct IssueView: Codable, Sendable, Equatable {
    /// The value of a parameter.
    public enum Value: Codable, Sendable, Equatable, CustomStringConvertible {
        /// A JSON string.
        case text(String)
        /// A JSON integer.
        case number(Int64)

        /// Decodes a string or an integer.
        public init(from decoder: any Decoder) throws {
            let container = try decoder.singleValueContainer()
            if let number = try? container.decode(Int64.self) {
                self = .number(number)
            } else {
                self = .text(try container.decode(String.self))
            }
        }

        /// Encodes a string or an integer.
        public func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            switch self {
            case .text(let text): try container.encode(text)
            case .number(let number): try container.encode(number)
            }
        }

        /// The value without quotes.
        public var description: String {
            switch self {
            case .text(let text): text
            case .number(let number): "\(number)"
            }
        }
    }

    /// The kind of issue. A newer server may send codes that this program does not know.
    public var code: String
    /// The server (`SITE/NAME`), scope, address or interface that it is about.
    public var subject: String
    /// The details that are known.
    public var parameters: [String: Value]
    /// What is wrong, in English.
    public var message: String
    /// What to do about it, if anything.
    public var advice: String?

    /// Creates an issue.
    public init(
        code: String, subject: String, parameters: [String: Value], message: String, advice: String?
    ) {
        self.code = code
        self.subject = subject
        self.parameters = parameters
        self.message = message
        self.advice = advice
    }

    /// The message followed by the advice.
    public var line: String { advice.map { "\(message) (\($0))" } ?? message }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("advice", advice)
            writer.member("code", code)
            writer.member("message", message)
            writer.dictionary("parameters", parameters) { writer, value in
                switch value {
                case .text(let text): writer.string(text)
                case .number(let number): writer.number(number)
                }
            }
            writer.member("subject", subject)
        }
    }
}
