// SPDX-License-Identifier: Apache-2.0

/// A position in PostgreSQL's write-ahead log (WAL).
package typealias LSN = UInt64

package enum ColumnValue: Equatable, Sendable {
    case null
    /// A large (TOASTed) value that an update left as it was, and that the WAL therefore omits.
    case unchanged
    case text(ArraySlice<UInt8>)
}

/// Describes the rows of a table or partition that follow in the stream.
package struct Relation: Equatable, Sendable {
    package let id: UInt32
    package let columns: [String]
    /// The indexes of the columns in the replica identity. Only these have old values.
    package let identity: [Int]
}

package struct RowChange: Equatable, Sendable {
    package let relation: UInt32
    /// Nil for an insert, and for an update that keeps the replica identity.
    package let old: [ColumnValue]?
    /// Nil for a delete.
    package let new: [ColumnValue]?
    let isInsert: Bool
}

/// A message of the streaming replication protocol, with version 1 of `pgoutput` as its payload.
package enum ReplicationMessage: Equatable, Sendable {
    case keepalive(end: LSN, wantsReply: Bool)
    case begin(commit: LSN, time: UInt64, transaction: UInt32)
    case commit(end: LSN)
    case relation(Relation)
    case change(RowChange)
    case truncate(relations: [UInt32])
    /// The name of a type or of a replication origin.
    case annotation

    package init(_ bytes: [UInt8]) throws(BridgeError) {
        var reader = Reader(rest: bytes[...])
        switch try reader.tag() {
        case "k":
            let end: LSN = try reader.integer()
            try reader.skip(8)  // The server's clock.
            self = .keepalive(end: end, wantsReply: try reader.tag() != "\0")
        case "w":
            try reader.skip(24)  // Two positions and the server's clock.
            self = try reader.payload()
        case let tag: throw Reader.unexpected(tag)
        }
        guard reader.rest.isEmpty else { throw Reader.malformed("is too long") }
    }

    /// The standby status update that lets the server discard the WAL before `position`.
    package static func confirmation(of position: LSN, unixMs: UInt64) -> [UInt8] {
        let microsecondsSince2000 = (unixMs &- 946_684_800_000) &* 1000
        let fields = [position, position, position, microsecondsSince2000]
        // The last byte asks for a reply, which shows that an idle WAL sender still works.
        return [UInt8(ascii: "r")]
            + fields.flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) } + [1]
    }
}

private struct Reader {
    var rest: ArraySlice<UInt8>

    static func malformed(_ reason: String) -> BridgeError {
        BridgeError("PostgreSQL sent a replication message that \(reason)")
    }

    static func unexpected(_ tag: Unicode.Scalar) -> BridgeError {
        malformed("has the unexpected tag \(tag.escaped(asASCII: true))")
    }

    mutating func payload() throws(BridgeError) -> ReplicationMessage {
        let kind = try tag()
        switch kind {
        case "B": return try .begin(commit: integer(), time: integer(), transaction: integer())
        case "C":
            try skip(9)  // Flags and the start of the commit record.
            let end: LSN = try integer()
            try skip(8)  // The commit time.
            return .commit(end: end)
        case "R": return .relation(try relation())
        case "I", "U", "D": return .change(try change(kind))
        case "T":
            let count: UInt32 = try integer()
            try skip(1)  // CASCADE and RESTART IDENTITY.
            var relations: [UInt32] = []
            for _ in 0..<count { relations.append(try integer()) }
            return .truncate(relations: relations)
        case "Y", "O":
            rest = []
            return .annotation
        default: throw Self.unexpected(kind)
        }
    }

    private mutating func relation() throws(BridgeError) -> Relation {
        let id: UInt32 = try integer()
        _ = try (schema: name(), table: name(), identityKind: tag())
        var columns: [String] = []
        var identity: [Int] = []
        for index in 0..<Int(try integer() as UInt16) {
            let flags: UInt8 = try integer()
            if flags & 1 != 0 { identity.append(index) }
            columns.append(try name())
            try skip(8)  // The type and its modifier.
        }
        return Relation(id: id, columns: columns, identity: identity)
    }

    private mutating func change(_ kind: Unicode.Scalar) throws(BridgeError) -> RowChange {
        let relation: UInt32 = try integer()
        var old: [ColumnValue]?
        var part = try tag()
        if kind != "I", part == "K" || part == "O" {
            old = try row()
            if kind == "D" {
                return RowChange(relation: relation, old: old, new: nil, isInsert: false)
            }
            part = try tag()
        }
        guard kind != "D", part == "N" else { throw Self.unexpected(part) }
        return RowChange(relation: relation, old: old, new: try row(), isInsert: kind == "I")
    }

    private mutating func row() throws(BridgeError) -> [ColumnValue] {
        var values: [ColumnValue] = []
        for _ in 0..<(try integer() as UInt16) {
            switch try tag() {
            case "n": values.append(.null)
            case "u": values.append(.unchanged)
            case "t": values.append(.text(try take(Int(try integer() as UInt32))))
            case let tag: throw Self.unexpected(tag)
            }
        }
        return values
    }

    private mutating func name() throws(BridgeError) -> String {
        let length = rest.prefix { $0 != 0 }.count
        return String(decoding: try take(length + 1).dropLast(), as: UTF8.self)
    }

    mutating func tag() throws(BridgeError) -> Unicode.Scalar {
        Unicode.Scalar(try integer() as UInt8)
    }

    mutating func integer<Value: FixedWidthInteger & UnsignedInteger>() throws(BridgeError) -> Value
    {
        try take(Value.bitWidth / 8).reduce(0) { $0 << 8 | Value($1) }
    }

    mutating func skip(_ count: Int) throws(BridgeError) { _ = try take(count) }

    private mutating func take(_ count: Int) throws(BridgeError) -> ArraySlice<UInt8> {
        guard count <= rest.count else { throw Self.malformed("is truncated") }
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
    }
}
