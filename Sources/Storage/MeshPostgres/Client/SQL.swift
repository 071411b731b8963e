// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import MeshPQ

/// A statement or a fragment of one. Interpolated values become bound parameters, never text.
struct SQL: ExpressibleByStringInterpolation, StringInterpolationProtocol, Sendable {
    private enum Piece {
        case text(String)
        case parameter(PQParameter)
    }

    private var pieces: [Piece] = []

    init(stringLiteral text: String) { pieces = [.text(text)] }

    init(stringInterpolation: SQL) { self = stringInterpolation }

    init(literalCapacity: Int, interpolationCount: Int) {
        pieces.reserveCapacity(2 * interpolationCount + 1)
    }

    mutating func appendLiteral(_ text: String) { pieces.append(.text(text)) }

    mutating func appendInterpolation(_ fragment: SQL) { pieces += fragment.pieces }

    mutating func appendInterpolation<Value: SQLValue>(_ value: Value) {
        pieces.append(.parameter(PQParameter(type: Value.sqlType.scalar, bytes: value.sqlBytes)))
    }

    mutating func appendInterpolation<Value: SQLValue>(nullable value: Value?) {
        appendInterpolation(value)
    }

    /// Binds a one-dimensional array. Batches pass one array per column to `unnest`.
    mutating func appendInterpolation<Value: SQLValue>(each values: [Value]) {
        appendInterpolation(cells: values.map(\.sqlBytes), of: Value.sqlType)
    }

    /// Inserts the name of a table or a column, which must come from the schema and not from input.
    mutating func appendInterpolation(identifier: String) { appendLiteral("\"\(identifier)\"") }

    /// Binds an array of values that are in binary format already.
    mutating func appendInterpolation(cells: [[UInt8]?], of type: SQLType) {
        let bytes: [UInt8] = PQParameter.array(cells, of: type.scalar)
        pieces.append(.parameter(PQParameter(type: type.array, bytes: bytes)))
    }

    static func list(_ fragments: [SQL]) -> SQL {
        fragments.dropFirst().reduce(fragments.first ?? "") { "\($0), \($1)" }
    }

    /// The text with numbered placeholders, and their values.
    var rendered: (text: String, parameters: [PQParameter]) {
        var (text, parameters): (String, [PQParameter]) = ("", [])
        for piece in pieces {
            switch piece {
            case .text(let part): text += part
            case .parameter(let parameter):
                parameters.append(parameter)
                text += "$\(parameters.count)"
            }
        }
        return (text, parameters)
    }
}

/// The object IDs of a built-in type and of its array type.
struct SQLType {
    let scalar: UInt32
    let array: UInt32

    static let bigint = SQLType(scalar: 20, array: 1016)
    static let bytea = SQLType(scalar: 17, array: 1001)
    static let text = SQLType(scalar: 25, array: 1009)
}

protocol SQLValue {
    static var sqlType: SQLType { get }
    var sqlBytes: [UInt8]? { get }
}

extension Int64: SQLValue {
    static var sqlType: SQLType { .bigint }
    var sqlBytes: [UInt8]? { Swift.withUnsafeBytes(of: bigEndian) { [UInt8]($0) } }
}

extension Int: SQLValue {
    static var sqlType: SQLType { .bigint }
    var sqlBytes: [UInt8]? { Int64(self).sqlBytes }
}

/// Stored sequence numbers and feed positions are below 2^63, so clamping affects only the bounds
/// of a range. Numbers that use all 64 bits are bound as `Int64(bitPattern:)`.
extension UInt64: SQLValue {
    static var sqlType: SQLType { .bigint }
    var sqlBytes: [UInt8]? { Int64(clamping: self).sqlBytes }
}

extension String: SQLValue {
    static var sqlType: SQLType { .text }
    var sqlBytes: [UInt8]? { Array(utf8) }
}

extension [UInt8]: SQLValue {
    static var sqlType: SQLType { .bytea }
    var sqlBytes: [UInt8]? { self }
}

extension Optional: SQLValue where Wrapped: SQLValue {
    static var sqlType: SQLType { Wrapped.sqlType }
    var sqlBytes: [UInt8]? { self?.sqlBytes }
}

/// One row of a result, in binary format.
struct Row: Sendable {
    struct Column {
        let value: [UInt8]?

        var isNull: Bool { value == nil }
        var bytes: [UInt8] { value ?? [] }
        var text: String { String(decoding: bytes, as: UTF8.self) }
        /// The 64 bits of a `bigint`; zero for NULL.
        var bits: UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        var int: Int { Int(Int64(bitPattern: bits)) }
        /// A `bigint` that is never negative.
        var unsigned: UInt64 { UInt64(clamping: int) }
        var bool: Bool { value == [1] }
    }

    let names: ColumnNames
    let cells: [[UInt8]?]

    static func all(in result: PQConnection.Rows) -> [Row] {
        let names = ColumnNames(result.columnNames)
        return result.cells.map { Row(names: names, cells: $0) }
    }

    var only: Column {
        precondition(cells.count == 1, "the columns of this query must be read by name")
        return Column(value: cells[0])
    }

    /// Traps unless the statement selects exactly one column of this name.
    subscript(name: StaticString) -> Column { Column(value: cells[names.index(of: name)]) }
}
