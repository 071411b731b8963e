// SPDX-License-Identifier: Apache-2.0

/// Turns rows in PostgreSQL's text format into JSON objects. Numbers keep all their digits.
struct RowEncoder: Sendable {
    private struct Member {
        let index: Int
        let label: [UInt8]
        let format: ValueFormat
        let delimiter: UInt8?
    }

    private let members: [Member]

    /// - Parameter names: the members to write, out of the `columns` that each row has.
    /// - Parameter trimmed: the `char(n)` columns to write without their padding.
    init(
        _ columns: [SourceTable.Column], only names: Set<String>? = nil, trimmed: Set<String> = []
    ) {
        members = columns.enumerated().compactMap { index, column in
            guard names?.contains(column.name) != false else { return nil }
            var label: [UInt8] = []
            ValueFormat.string.append(ArraySlice(column.name.utf8), to: &label)
            return Member(
                index: index, label: label + ":".utf8,
                format: trimmed.contains(column.name)
                    ? .trimmed : ValueFormat(output: column.output),
                delimiter: column.delimiter?.utf8.first)
        }
    }

    func json(_ row: [ColumnValue]) -> [UInt8] {
        var json = [UInt8(ascii: "{")]
        for member in members {
            if json.count > 1 { json.append(UInt8(ascii: ",")) }
            json += member.label
            switch (row[member.index], member.delimiter) {
            case (.text(let text), nil): member.format.append(text, to: &json)
            case (.text(let text), let delimiter?):
                member.format.append(array: text, delimiter: delimiter, to: &json)
            default: json += "null".utf8
            }
        }
        json.append(UInt8(ascii: "}"))
        return json
    }
}

extension SourceTable.Column {
    /// Whether its values, or their elements, can have fields.
    var isJSON: Bool { ValueFormat(output: output) == .json }
    /// Whether it is a `char(n)`, whose trailing spaces PostgreSQL ignores in comparisons.
    var isPadded: Bool { output == "bpcharout" && delimiter == nil }
}

private enum ValueFormat {
    case boolean, number, json, timestamp, string, trimmed

    private static let quote = UInt8(ascii: "\"")
    private static let backslash = UInt8(ascii: "\\")

    init(output function: String) {
        self =
            switch function {
            case "boolout": .boolean
            case "int2out", "int4out", "int8out", "float4out", "float8out", "numeric_out": .number
            case "json_out", "jsonb_out": .json
            case "timestamp_out", "timestamptz_out": .timestamp
            default: .string
            }
    }

    func append(_ text: ArraySlice<UInt8>, to json: inout [UInt8]) {
        switch self {
        case .boolean: json += (text.first == UInt8(ascii: "t") ? "true" : "false").utf8
        case .json: json += text
        // JSON has no numbers for NaN and the infinities, which end in a letter.
        case .number where (text.last ?? .max) <= UInt8(ascii: "9"): json += text
        case .number, .string: Self.append(string: text, to: &json)
        case .trimmed:
            let end: Int =
                text.lastIndex { $0 != UInt8(ascii: " ") }.map { $0 + 1 } ?? text.endIndex
            // No component of a key may be empty, `.` or `..`, so such a value keeps its padding.
            let last = text[..<end].reversed().prefix { $0 != UInt8(ascii: "/") }
            let isValid: Bool = last.count > 2 || last.contains { $0 != UInt8(ascii: ".") }
            Self.append(string: isValid ? text[..<end] : text, to: &json)
        case .timestamp:
            var text = text
            if let space = text.firstIndex(of: UInt8(ascii: " ")) {
                text[space] = UInt8(ascii: "T")
            }
            if text.suffix(3).elementsEqual("+00".utf8) { text += ":00".utf8 }
            Self.append(string: text, to: &json)
        }
    }

    /// Reads text such as `{{1,NULL},{"a b",c}}`, and drops bounds such as `[0:1]=` before it.
    func append(array: ArraySlice<UInt8>, delimiter: UInt8, to json: inout [UInt8]) {
        let (open, close) = (UInt8(ascii: "{"), UInt8(ascii: "}"))
        var rest = array.drop { $0 != open }
        while let first = rest.popFirst() {
            switch first {
            case open: json.append(UInt8(ascii: "["))
            case close: json.append(UInt8(ascii: "]"))
            case delimiter: json.append(UInt8(ascii: ","))
            case Self.quote:
                var element: ArraySlice<UInt8> = []
                while let byte = rest.popFirst(), byte != Self.quote {
                    element.append(byte == Self.backslash ? rest.popFirst() ?? byte : byte)
                }
                append(element, to: &json)
            default:
                let end = rest.firstIndex { $0 == delimiter || $0 == close } ?? rest.endIndex
                let element = array[(rest.startIndex - 1)..<end]
                rest = rest[end...]
                if element.elementsEqual("NULL".utf8) {
                    json += "null".utf8
                } else {
                    append(element, to: &json)
                }
            }
        }
    }

    private static func append(string: ArraySlice<UInt8>, to json: inout [UInt8]) {
        json.append(quote)
        for byte in string {
            switch byte {
            case quote, backslash: json += [backslash, byte]
            case UInt8(ascii: "\n"): json += #"\n"#.utf8
            case ..<0x20: json += "\\u00\(byte >> 4)\(String(byte & 15, radix: 16))".utf8
            default: json.append(byte)
            }
        }
        json.append(quote)
    }
}
