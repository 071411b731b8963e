// SPDX-License-Identifier: Apache-2.0

/// A PostgreSQL type, and the values that it accepts. PostgreSQL does the rounding.
///
/// PostgreSQL alone would also accept text whose meaning depends on the session, such as `today`.
package enum ColumnType: Equatable, Sendable, CustomStringConvertible {
    case text, boolean, smallint, integer, bigint, double, numeric, date, timestamptz, uuid
    case fixed(precision: Int, scale: Int)

    private static let precisionMax = 1000
    /// PostgreSQL's parsers refuse far longer numbers and fractions of a second.
    private static let numberLengthMax: Int = 10_000
    private static let secondDigitsMax: Int = 64
    private static let simple: [ColumnType] = [
        .text, .boolean, .smallint, .integer, .bigint, .double, .numeric, .date, .timestamptz,
        .uuid,
    ]

    package init(parsing text: String) throws(BridgeError) {
        let name = text.lowercased()
        let aliases: [String: ColumnType] = ["int": .integer, "timestamptz": .timestamptz]
        let named = aliases[name] ?? Self.simple.first { $0.description == name }
        guard let type = named ?? Self.fixedPoint(name.filter { $0 != " " }) else {
            let names = Self.simple.map(\.description).joined(separator: ", ")
            throw BridgeError("'\(text)' is not one of \(names) or 'numeric(PRECISION,SCALE)'")
        }
        self = type
    }

    private static func fixedPoint(_ name: String) -> ColumnType? {
        guard name.hasPrefix("numeric("), name.hasSuffix(")") else { return nil }
        let numbers = name.dropFirst("numeric(".count).dropLast()
            .split(separator: ",", omittingEmptySubsequences: false)
        guard numbers.count == 2, let precision = Int(numbers[0]), let scale = Int(numbers[1]),
            (1...precisionMax).contains(precision), (0...precision).contains(scale)
        else { return nil }
        return .fixed(precision: precision, scale: scale)
    }

    /// The spelling of PostgreSQL's `format_type`.
    package var description: String {
        switch self {
        case .text: "text"
        case .boolean: "boolean"
        case .smallint: "smallint"
        case .integer: "integer"
        case .bigint: "bigint"
        case .double: "double precision"
        case .numeric: "numeric"
        case .fixed(let precision, let scale): "numeric(\(precision),\(scale))"
        case .date: "date"
        case .timestamptz: "timestamp with time zone"
        case .uuid: "uuid"
        }
    }

    /// Returns the input for PostgreSQL, or nil if the value is malformed or out of range.
    package func input(for text: String) -> String? {
        let fits: Bool
        switch self {
        case .smallint: return Self.integerText(text, as: Int16.self)
        case .integer: return Self.integerText(text, as: Int32.self)
        case .bigint: return Self.integerText(text, as: Int64.self)
        case .text: fits = !text.utf8.contains(0)
        case .boolean: fits = text == "true" || text == "false"
        case .numeric: fits = text.utf8.count <= Self.precisionMax && ExactDecimal(text) != nil
        case .fixed(let precision, let scale):
            guard let number = ExactDecimal(text) else { return nil }
            fits =
                text.utf8.count <= Self.numberLengthMax
                && number.fits(precision: precision, scale: scale)
        case .double:
            guard let number = ExactDecimal(text), let nearest = Double(text) else { return nil }
            fits = nearest.isFinite && nearest.isZero == number.isZero
        case .date: fits = Self.isDate(ArraySlice(text.utf8))
        case .timestamptz: fits = Self.isTimestamp(ArraySlice(text.uppercased().utf8))
        case .uuid:
            let groups = text.split(separator: "-", omittingEmptySubsequences: false)
            fits =
                groups.map(\.utf8.count) == [8, 4, 4, 4, 12]
                && groups.joined().allSatisfy { $0.isASCII && $0.isHexDigit }
        }
        return fits ? text : nil
    }

    private static func integerText<Number: FixedWidthInteger>(_ text: String, as: Number.Type)
        -> String?
    {
        guard let integer = ExactDecimal(text)?.integer else { return nil }
        return Number(exactly: integer)?.description
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }

    /// Returns the numbers in `text` if it matches `pattern`, in which `0` means any digit.
    private static func numbers(in text: ArraySlice<UInt8>, pattern: String) -> [Int]? {
        guard text.map({ isDigit($0) ? UInt8(ascii: "0") : $0 }).elementsEqual(pattern.utf8)
        else { return nil }
        return text.split { !isDigit($0) }.compactMap { Int(String(decoding: $0, as: UTF8.self)) }
    }

    private static func isDate(_ text: ArraySlice<UInt8>) -> Bool {
        guard let parts = numbers(in: text, pattern: "0000-00-00") else { return false }
        let (year, month, day) = (parts[0], parts[1], parts[2])
        let isLeapYear = year.isMultiple(of: year.isMultiple(of: 100) ? 400 : 4)
        let lengths: [Int] = [31, isLeapYear ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]
        return year > 0 && (1...12).contains(month) && (1...lengths[month - 1]).contains(day)
    }

    /// Accepts RFC 3339 within PostgreSQL's limits, except for leap seconds.
    private static func isTimestamp(_ text: ArraySlice<UInt8>) -> Bool {
        let clock = text.dropFirst(10).prefix(9)  // It follows "YYYY-MM-DD".
        guard isDate(text.prefix(10)),
            let time = numbers(in: clock, pattern: "T00:00:00")
                ?? numbers(in: clock, pattern: " 00:00:00"),
            time[0] < 24, time[1] < 60, time[2] < 60
        else { return false }
        var zone = text.dropFirst(19)  // It follows "YYYY-MM-DDThh:mm:ss".
        if zone.first == UInt8(ascii: ".") {
            let fraction = zone.dropFirst().prefix(while: isDigit)
            guard (1...secondDigitsMax).contains(fraction.count) else { return false }
            zone = zone.dropFirst(1 + fraction.count)
        }
        let offset = numbers(in: zone, pattern: "+00:00") ?? numbers(in: zone, pattern: "-00:00")
        guard let offset else { return zone.elementsEqual("Z".utf8) }
        return offset[0] < 16 && offset[1] < 60  // PostgreSQL's largest offset is 15:59.
    }
}
