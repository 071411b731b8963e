// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A value in an index, a condition or an SQL result.
package enum Scalar: Hashable, Sendable {
    case null
    case bool(Bool)
    case integer(Int64)
    /// A number that is not a 64-bit integer.
    case number(Double)
    case text(String)

    /// A whole number becomes an integer, so that equal numbers have one representation.
    package init(_ number: Double) {
        self = Int64(exactly: number).map { .integer($0) } ?? .number(number)
    }

    /// Parses a decimal number, with optional spaces around it.
    ///
    /// - Returns: nil for other text, and for an integer beyond 64 bits, which would be rounded.
    package init?(decimal text: String) {
        if let integer = Int64(text) {
            self = .integer(integer)
            return
        }
        let text = text.trimmed
        let isDecimal = text.utf8.allSatisfy { $0.isDigit || "+-.eE".utf8.contains($0) }
        guard isDecimal else { return nil }
        // Some exports write every number with decimals: 340123450000000012.00.
        let whole = text.utf8.prefix { $0 != UInt8(ascii: ".") }
        let isWhole = text.utf8.dropFirst(whole.count + 1).allSatisfy { $0 == UInt8(ascii: "0") }
        if isWhole, let integer = Int64(Substring(whole)) {
            self = .integer(integer)
        } else if text.utf8.dropFirst().allSatisfy(\.isDigit), text.utf8.count > 18 {
            return nil
        } else if let number = Double(text), number.isFinite {
            self.init(number)
        } else {
            return nil
        }
    }

    /// Interprets an SQL parameter from a URL or a command line.
    ///
    /// Quoted words are text, and so are codes such as `00417` and `+4930555010`.
    package init(word: String) {
        switch word {
        case "true": self = .bool(true)
        case "false": self = .bool(false)
        default:
            let number = word.hasLeadingZeroOrPlus ? nil : Scalar(decimal: word)
            self = number ?? .text(word.unquoted ?? word)
        }
    }

    /// Reads a JSON scalar. An integer beyond 64 bits keeps its digits, as text.
    package init(reading json: inout StrictJSON) throws(StrictJSON.Failure) {
        switch json.kind {
        case .text: self = .text(try json.text())
        case .bool: self = .bool(try json.bool())
        case .null:
            _ = try json.isNull()
            self = .null
        case .number:
            let digits = String(decoding: try json.raw(), as: UTF8.self)
            self = Scalar(decimal: digits) ?? .text(digits)
        case .object, .array:
            throw json.failure("expected a string, a number, true, false or null")
        }
    }

    package var isNumber: Bool {
        switch self {
        case .integer, .number: true
        case .null, .bool, .text: false
        }
    }

    package var isBool: Bool { if case .bool = self { true } else { false } }
    package var isText: Bool { if case .text = self { true } else { false } }

    package var plainText: String {
        switch self {
        case .null: ""
        case .bool(let value): "\(value)"
        case .integer(let value): "\(value)"
        case .number(let value): Int64(exactly: value).map { "\($0)" } ?? "\(value)"
        case .text(let text): text
        }
    }

    /// The value as JSON, which has no infinity.
    package var json: String {
        switch self {
        case .null: "null"
        case .number(let number) where !number.isFinite: "null"
        case .text(let text): text.quoted
        case .bool, .integer, .number: plainText
        }
    }
}
