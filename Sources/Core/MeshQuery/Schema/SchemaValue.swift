// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A JSON value with JSON Schema's equality: numbers by value, strings by code point, and objects
/// regardless of the order of their members.
enum SchemaValue: Hashable, Sendable {
    /// UTF-8. `String` would equate composed and decomposed letters.
    typealias Text = [UInt8]

    struct Member: Hashable, Sendable {
        let name: Text
        let value: SchemaValue
    }

    enum Kind: String, Sendable {
        case object, array, string, number, integer, boolean, null
    }

    case null
    case bool(Bool)
    case number(SchemaNumber)
    case string(Text)
    case array([SchemaValue])
    /// Members in the order of their names.
    case object([Member])

    init(parsing bytes: [UInt8]) throws(StrictJSON.Failure) {
        var json = try StrictJSON(bytes)
        // `StrictJSON.string()` does not skip white space, which only the outermost value can have.
        if json.kind == .text { json = try StrictJSON(Array(bytes.drop { $0 <= 0x20 })) }
        try self.init(reading: &json)
        try json.end()
    }

    private init(reading json: inout StrictJSON) throws(StrictJSON.Failure) {
        switch json.kind {
        case .null:
            _ = try json.isNull()
            self = .null
        case .bool: self = .bool(try json.bool())
        case .text: self = .string(try json.string())
        case .number:
            guard let number = SchemaNumber(json: try json.raw()) else {
                throw json.failure("number out of range")
            }
            self = .number(number)
        case .array:
            var (elements, values) = (try json.beginArray(), [SchemaValue]())
            while try json.nextElement(&elements) { values.append(try Self(reading: &json)) }
            self = .array(values)
        case .object:
            var (seen, members) = (try json.beginObject(), [Member]())
            while let name = try json.nextMember(&seen) {
                members.append(Member(name: Text(name.utf8), value: try Self(reading: &json)))
            }
            self = .object(members.sorted { $0.name.lexicographicallyPrecedes($1.name) })
        }
    }

    var kind: Kind {
        switch self {
        case .null: .null
        case .bool: .boolean
        case .number: .number
        case .string: .string
        case .array: .array
        case .object: .object
        }
    }

    var isContainer: Bool { kind == .array || kind == .object }

    /// The number of values in it, including itself.
    var valueCount: Int {
        switch self {
        case .array(let values): values.reduce(1) { $0 + $1.valueCount }
        case .object(let members): members.reduce(1) { $0 + $1.value.valueCount }
        default: 1
        }
    }

    /// Roughly the bytes that hashing or comparing the value touches.
    var size: Int {
        switch self {
        case .null, .bool: 8
        case .number(let number): 8 + number.digits.count
        case .string(let text): 8 + text.count
        case .array(let values): values.reduce(8) { $0 + $1.size }
        case .object(let members): members.reduce(8) { $0 + $1.name.count + $1.value.size }
        }
    }

    /// A member of an object, found by binary search.
    subscript(name: some Collection<UInt8>) -> SchemaValue? {
        guard case .object(let members) = self else { return nil }
        let index = members.partitionPoint { !$0.name.lexicographicallyPrecedes(name) }
        return index < members.count && members[index].name.elementsEqual(name)
            ? members[index].value : nil
    }

    /// A short form for messages.
    var summary: String {
        let text: String
        switch self {
        case .null: text = "null"
        case .bool(let flag): text = "\(flag)"
        case .number(let number): text = number.description
        case .string(let bytes): text = "\"\(String(decoding: bytes, as: UTF8.self))\""
        case .array, .object: text = "an \(kind.rawValue)"
        }
        let start = String(text.unicodeScalars.prefix(80))
        return start.utf8.count < text.utf8.count ? start + "…" : text
    }
}
