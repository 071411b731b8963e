// SPDX-License-Identifier: Apache-2.0

/// A record's key: a path of UTF-8 components, kept as bytes.
///
/// Swift compares strings by canonical equivalence, under which two different byte strings can be
/// equal. Keys are therefore compared, ordered and signed as raw bytes.
public struct RecordKey: Hashable, Comparable, Sendable {
    /// The maximum length of a key, in bytes.
    public static let byteCountMax = 512
    /// The maximum number of components, which are separated by `/`.
    public static let componentsMax = 16

    /// The key's bytes, valid UTF-8.
    public let utf8: [UInt8]

    /// Creates a key, or throws the rule that the bytes violate.
    public init(validating bytes: [UInt8]) throws(KeyError) {
        guard !bytes.isEmpty else { throw .empty }
        guard bytes.count <= Self.byteCountMax else { throw .tooLong(bytes.count) }
        guard !bytes.contains(0) else { throw .containsNUL }
        guard bytes.allSatisfy({ $0 < 0x80 }) || String(validating: bytes, as: UTF8.self) != nil
        else { throw .invalidUTF8 }
        let slash = UInt8(ascii: "/")
        let count = bytes.count { $0 == slash } + 1
        guard count <= Self.componentsMax else { throw .tooManyComponents(count) }
        var start = 0
        for end in 0...bytes.count where end == bytes.count || bytes[end] == slash {
            if end == start { throw .emptyComponent }
            if end - start <= 2, bytes[start..<end].allSatisfy({ $0 == UInt8(ascii: ".") }) {
                throw .dotComponent
            }
            start = end + 1
        }
        utf8 = bytes
    }

    /// Creates a key from text, by the same rules.
    public init(_ text: String) throws(KeyError) { try self.init(validating: Array(text.utf8)) }

    /// Whether a client could confuse the key with another by percent-decoding it once more.
    package static func hasPercentEscape(_ bytes: [UInt8]) -> Bool {
        bytes.indices.dropLast(2).contains {
            bytes[$0] == UInt8(ascii: "%") && Hex.isDigit(bytes[$0 + 1])
                && Hex.isDigit(bytes[$0 + 2])
        }
    }

    /// Hashes all bytes in one call. `Array` would hash them one by one, which is costly because a
    /// batch looks up each of its keys several times.
    public func hash(into hasher: inout Hasher) {
        utf8.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    /// Orders lexicographically by bytes.
    public static func < (lhs: RecordKey, rhs: RecordKey) -> Bool {
        lhs.utf8.lexicographicallyPrecedes(rhs.utf8)
    }
}

extension RecordKey: CustomStringConvertible {
    /// The key as text.
    public var description: String { String(decoding: utf8, as: UTF8.self) }
}

/// Why bytes are not a key.
public enum KeyError: Error, Hashable {
    /// No bytes.
    case empty
    /// More bytes than `RecordKey.byteCountMax`.
    case tooLong(Int)
    /// A NUL byte, which C programs would treat as a terminator.
    case containsNUL
    /// Not UTF-8.
    case invalidUTF8
    /// More components than `RecordKey.componentsMax`.
    case tooManyComponents(Int)
    /// `//`, or a slash at either end.
    case emptyComponent
    /// A component `.` or `..`.
    case dotComponent
}

extension KeyError: CustomStringConvertible {
    /// A message that names the violated rule.
    public var description: String {
        switch self {
        case .empty: "the key is empty"
        case .tooLong(let count):
            "the key has \(count) bytes; the limit is \(RecordKey.byteCountMax)"
        case .containsNUL: "the key contains a NUL byte"
        case .invalidUTF8: "the key is not valid UTF-8"
        case .tooManyComponents(let count):
            "the key has \(count) components; the limit is \(RecordKey.componentsMax)"
        case .emptyComponent: "the key has an empty component (a leading, trailing or double slash)"
        case .dotComponent: "the key has '.' or '..' as a component"
        }
    }
}
