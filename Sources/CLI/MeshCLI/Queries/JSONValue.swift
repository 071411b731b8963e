// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// Any JSON value of a query's response, for display.
enum JSONValue: Codable, Equatable {
    case null
    case bool(Bool)
    case integer(Int64)
    case double(Double)
    /// A number with more digits than a `Double` holds.
    case decimal(Decimal)
    case string(String)
    case array([JSONValue])
    case object([String: JSONValue])

    init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .null
        } else if let value = try? container.decode(String.self) {
            self = .string(value)
        } else if let number = Self.number(in: container) {
            self = number
        } else if let value = try? container.decode(Bool.self) {
            self = .bool(value)
        } else if let value = try? container.decode([JSONValue].self) {
            self = .array(value)
        } else {
            self = .object(try container.decode([String: JSONValue].self))
        }
    }

    private static func number(in container: any SingleValueDecodingContainer) -> JSONValue? {
        let value: Double
        do {
            value = try container.decode(Double.self)
        } catch DecodingError.typeMismatch {
            return nil
        } catch {
            // The decoder refuses 0E-8 and 1e-400 as underflows. A server sends no overflow.
            return .integer(0)
        }
        if value.isZero, value.sign == .minus { return .double(value) }
        if let exact = try? container.decode(Decimal.self), Decimal(string: "\(value)") != exact {
            return .decimal(exact)
        }
        return (try? container.decode(Int64.self)).map(Self.integer) ?? .double(value)
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .bool(let value): try container.encode(value)
        case .integer(let value): try container.encode(value)
        case .double(let value): try container.encode(value)
        case .decimal(let value): try container.encode(value)
        case .string(let value): try container.encode(value)
        case .array(let value): try container.encode(value)
        case .object(let value): try container.encode(value)
        }
    }

    var string: String? { if case .string(let value) = self { value } else { nil } }
    var array: [JSONValue]? { if case .array(let value) = self { value } else { nil } }
    var object: [String: JSONValue]? { if case .object(let value) = self { value } else { nil } }

    subscript(name: String) -> JSONValue? { object?[name] }

    func line() throws -> String {
        if let string { return string.replacing("\n", with: " ") }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self)
    }
}
