// SPDX-License-Identifier: Apache-2.0

/// A pull parser for untrusted JSON (RFC 8259), which can also validate input for another parser.
///
/// It refuses duplicate keys, deep nesting and numbers out of range, which other parsers accept in
/// differing ways. Such disagreement between parsers has caused privilege escalation elsewhere
/// (CVE-2017-12635).
package struct StrictJSON {
    package static let depthMax = 32
    /// The largest integer that every JSON parser represents exactly (RFC 8259, §6).
    package static let integerMax: Int64 = (1 << 53) - 1
    package struct Failure: Error, Equatable {
        package let reason: String
        /// The byte offset of the error.
        package let offset: Int
    }

    private let bytes: [UInt8]
    private var offset = 0
    private var depth = 0
    private var limit = StrictJSON.depthMax

    /// Throws unless `bytes` is exactly one JSON value that meets the rules above.
    package static func check(_ bytes: [UInt8], depth: Int = StrictJSON.depthMax) throws(Failure) {
        var scanner = try StrictJSON(bytes)
        scanner.limit = depth
        try scanner.skipValue()
        try scanner.end()
    }

    /// Splits an object into its members, in order, with each value's bytes unchanged.
    package static func members(of bytes: [UInt8]) throws(Failure) -> [(String, [UInt8])] {
        var json = try StrictJSON(bytes)
        var seen: Members = try json.beginObject()
        var members: [(String, [UInt8])] = []
        while let name = try json.nextMember(&seen) { members.append((name, try json.raw())) }
        try json.end()
        return members
    }

    package init(_ bytes: [UInt8]) throws(Failure) {
        guard bytes.withUnsafeBufferPointer({ Self.isUTF8($0) }) else {
            throw Failure(reason: "not valid UTF-8", offset: 0)
        }
        self.bytes = bytes
    }

    private static func isUTF8(_ bytes: UnsafeBufferPointer<UInt8>) -> Bool {
        // Most input is ASCII, which can be checked eight bytes at a time.
        let raw = UnsafeRawBufferPointer(bytes)
        var index = 0
        while index + 8 <= raw.count {
            if raw.loadUnaligned(fromByteOffset: index, as: UInt64.self) & 0x8080_8080_8080_8080
                != 0
            {
                return String(validating: bytes, as: UTF8.self) != nil
            }
            index += 8
        }
        while index < raw.count {
            if raw[index] >= 0x80 { return String(validating: bytes, as: UTF8.self) != nil }
            index += 1
        }
        return true
    }

    package func failure(_ reason: String) -> Failure { Failure(reason: reason, offset: offset) }

    private var next: UInt8? { offset < bytes.count ? bytes[offset] : nil }

    private static func isSpace(_ byte: UInt8) -> Bool {
        byte == 0x20 || byte == 0x09 || byte == 0x0a || byte == 0x0d
    }

    private mutating func skipSpace() {
        while let byte = next, Self.isSpace(byte) { offset += 1 }
    }

    private mutating func expect(_ byte: UInt8) throws(Failure) {
        guard next == byte else {
            throw failure("expected '\(Character(UnicodeScalar(byte)))'")
        }
        offset += 1
    }

    private mutating func descend() throws(Failure) {
        depth += 1
        guard depth <= limit else {
            throw failure("nested more than \(limit) levels deep")
        }
    }

    /// Throws if anything but white space remains.
    package mutating func end() throws(Failure) {
        skipSpace()
        guard offset == bytes.count else { throw failure("unexpected data after the value") }
    }

    // MARK: Objects and arrays

    /// The member names seen so far in one object, for detecting duplicates.
    package struct Members {
        /// Where the first few names are in the input. Most objects therefore need no allocation.
        private var starts: SIMD8<Int> = .zero
        private var lengths: SIMD8<Int> = .zero
        private var count: Int = 0
        /// All names, once there are more or one has an escape.
        private var names: Set<ArraySlice<UInt8>>?

        fileprivate var isEmpty: Bool { count == 0 && names == nil }

        fileprivate mutating func insert(_ range: Range<Int>, of bytes: [UInt8]) -> Bool {
            guard names == nil, count < starts.scalarCount else {
                return insert(bytes[range], of: bytes)
            }
            for index in 0..<count where lengths[index] == range.count {
                let distance: Int = range.lowerBound - starts[index]
                if range.allSatisfy({ bytes[$0] == bytes[$0 - distance] }) { return false }
            }
            starts[count] = range.lowerBound
            lengths[count] = range.count
            count += 1
            return true
        }

        fileprivate mutating func insert(_ name: ArraySlice<UInt8>, of bytes: [UInt8]) -> Bool {
            if names == nil {
                names = Set((0..<count).map { bytes[starts[$0]...].prefix(lengths[$0]) })
            }
            return names?.insert(name).inserted == true
        }
    }

    package mutating func beginObject() throws(Failure) -> Members {
        try descend()
        skipSpace()
        try expect(UInt8(ascii: "{"))
        return Members()
    }

    /// Reads the next member's name and stops before its value; nil at the end of the object.
    package mutating func nextMember(_ members: inout Members) throws(Failure) -> String? {
        try nextName(&members).map { decode($0) }
    }

    private mutating func nextName(_ members: inout Members) throws(Failure) -> Text? {
        skipSpace()
        if next == UInt8(ascii: "}") {
            offset += 1
            depth -= 1
            return nil
        }
        if !members.isEmpty {
            try expect(UInt8(ascii: ","))
            skipSpace()
        }
        let name: Text = try scanString()
        let isNew: Bool =
            switch name {
            case .plain(let range): members.insert(range, of: bytes)
            case .unescaped(let text): members.insert(text[...], of: bytes)
            }
        guard isNew else { throw failure("duplicate key") }
        skipSpace()
        try expect(UInt8(ascii: ":"))
        skipSpace()
        return name
    }

    package struct Elements { fileprivate var count = 0 }

    package mutating func beginArray() throws(Failure) -> Elements {
        try descend()
        skipSpace()
        try expect(UInt8(ascii: "["))
        return Elements()
    }

    /// Whether another element follows.
    package mutating func nextElement(
        _ elements: inout Elements, atMost countMax: Int = .max
    ) throws(Failure) -> Bool {
        skipSpace()
        if next == UInt8(ascii: "]") {
            offset += 1
            depth -= 1
            return false
        }
        if elements.count > 0 { try expect(UInt8(ascii: ",")) }
        elements.count += 1
        guard elements.count <= countMax else {
            throw failure("array has more than \(countMax) elements")
        }
        skipSpace()
        if elements.count > 1, next == UInt8(ascii: "]") { throw failure("expected a value") }
        return true
    }

    // MARK: Values

    package enum Kind {
        case object, array, text, number, bool, null
    }

    /// The kind of the next value according to its first byte. The value may still be malformed.
    package var kind: Kind {
        let first: UInt8? = bytes.withUnsafeBufferPointer { all in
            all[offset...].first { !Self.isSpace($0) }
        }
        return switch first {
        case UInt8(ascii: "{"): .object
        case UInt8(ascii: "["): .array
        case UInt8(ascii: "\""): .text
        case UInt8(ascii: "t"), UInt8(ascii: "f"): .bool
        case UInt8(ascii: "n"): .null
        default: .number
        }
    }

    /// Consumes the next value if it is null, and returns whether it was.
    package mutating func isNull() throws(Failure) -> Bool {
        skipSpace()
        guard next == UInt8(ascii: "n") else { return false }
        try literal("null")
        return true
    }

    package mutating func bool() throws(Failure) -> Bool {
        skipSpace()
        let isTrue = next == UInt8(ascii: "t")
        try literal(isTrue ? "true" : "false")
        return isTrue
    }

    package mutating func text() throws(Failure) -> String {
        let text: Text = try scanString()
        return decode(text)
    }

    /// Validates the next value and returns its source bytes.
    package mutating func raw() throws(Failure) -> [UInt8] {
        skipSpace()
        let start = offset
        try skipValue()
        return Array(bytes[start..<offset])
    }

    package mutating func skipValue() throws(Failure) {
        skipSpace()
        switch next {
        case UInt8(ascii: "{"):
            var members = try beginObject()
            while try nextName(&members) != nil { try skipValue() }
        case UInt8(ascii: "["):
            var elements = try beginArray()
            while try nextElement(&elements) { try skipValue() }
        case UInt8(ascii: "\""): _ = try scanString()
        case UInt8(ascii: "t"): try literal("true")
        case UInt8(ascii: "f"): try literal("false")
        case UInt8(ascii: "n"): try literal("null")
        default: try number()
        }
    }

    private mutating func literal(_ text: StaticString) throws(Failure) {
        for index in 0..<text.utf8CodeUnitCount { try expect(text.utf8Start[index]) }
    }

    /// Reads a string and resolves its escapes, so that two spellings of one key compare equal.
    package mutating func string() throws(Failure) -> [UInt8] {
        switch try scanString() {
        case .plain(let range): Array(bytes[range])
        case .unescaped(let text): text
        }
    }

    /// The content of a string. Only a string with escapes is copied out of the input.
    private enum Text {
        case plain(Range<Int>)
        case unescaped([UInt8])
    }

    private func decode(_ text: Text) -> String {
        switch text {
        case .plain(let range):
            bytes.withUnsafeBufferPointer { String(decoding: $0[range], as: UTF8.self) }
        case .unescaped(let text): String(decoding: text, as: UTF8.self)
        }
    }

    private mutating func scanString() throws(Failure) -> Text {
        try expect(UInt8(ascii: "\""))
        var text: [UInt8] = []
        while true {
            let plain: Range<Int> = offset..<endOfPlainText
            offset = plain.upperBound
            guard let byte = next else { throw failure("unterminated string") }
            guard byte >= 0x20 else { throw failure("unescaped control character in a string") }
            offset += 1
            if byte == UInt8(ascii: "\"") {
                return text.isEmpty ? .plain(plain) : .unescaped(text + bytes[plain])
            }
            text += bytes[plain]
            try escape(&text)
        }
    }

    /// The offset of the next quote, backslash or control character, or else of the end.
    private var endOfPlainText: Int {
        bytes.withUnsafeBytes { all in
            var start: Int = offset
            let ones: UInt64 = 0x0101_0101_0101_0101
            while start + 8 <= all.count {
                let word = all.loadUnaligned(fromByteOffset: start, as: UInt64.self).littleEndian
                // A matching byte underflows, which sets its top bit. XOR 2 makes a quote 0x20.
                let quotesAndControls: UInt64 = (word ^ (ones * 2)) &- ones * 0x21
                let backslashes: UInt64 = (word ^ (ones * 0x5c)) &- ones
                let matches: UInt64 = (quotesAndControls | backslashes) & ~word & (ones * 0x80)
                if matches != 0 { return start + matches.trailingZeroBitCount / 8 }
                start += 8
            }
            return all[start...].firstIndex { $0 < 0x20 || $0 == 0x22 || $0 == 0x5c } ?? all.count
        }
    }

    private mutating func escape(_ text: inout [UInt8]) throws(Failure) {
        guard let byte = next else { throw failure("unterminated string") }
        offset += 1
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): return text.append(byte)
        case UInt8(ascii: "b"): return text.append(8)
        case UInt8(ascii: "f"): return text.append(12)
        case UInt8(ascii: "n"): return text.append(10)
        case UInt8(ascii: "r"): return text.append(13)
        case UInt8(ascii: "t"): return text.append(9)
        case UInt8(ascii: "u"): break
        default: throw failure("unknown escape sequence")
        }
        var scalar = UInt32(try hex4())
        if (0xd800..<0xdc00).contains(scalar) {
            guard next == UInt8(ascii: "\\") else { throw failure("unpaired surrogate") }
            offset += 1
            try expect(UInt8(ascii: "u"))
            let low = UInt32(try hex4())
            guard (0xdc00..<0xe000).contains(low) else { throw failure("unpaired surrogate") }
            scalar = 0x10000 + (scalar - 0xd800) << 10 + (low - 0xdc00)
        }
        guard let unicode = UnicodeScalar(scalar) else { throw failure("unpaired surrogate") }
        text += Array(String(Character(unicode)).utf8)
    }

    private mutating func hex4() throws(Failure) -> UInt16 {
        guard offset + 4 <= bytes.count,
            let value = UInt16(
                String(decoding: bytes[offset..<offset + 4], as: UTF8.self), radix: 16),
            bytes[offset] != UInt8(ascii: "+"), bytes[offset] != UInt8(ascii: "-")
        else { throw failure("malformed escape sequence") }
        offset += 4
        return value
    }

    /// Skips a number, and refuses one that overflows a double.
    private mutating func number() throws(Failure) {
        let start = offset
        if next == UInt8(ascii: "-") { offset += 1 }
        let integerDigits = digits()
        guard integerDigits > 0,
            integerDigits == 1 || bytes[offset - integerDigits] != UInt8(ascii: "0")
        else {
            throw failure("expected a value")
        }
        if next == UInt8(ascii: ".") {
            offset += 1
            guard digits() > 0 else { throw failure("malformed number") }
        }
        if next == UInt8(ascii: "e") || next == UInt8(ascii: "E") {
            offset += 1
            if next == UInt8(ascii: "+") || next == UInt8(ascii: "-") { offset += 1 }
            guard digits() > 0 else { throw failure("malformed number") }
        } else if integerDigits <= 308 {
            return  // A double holds anything below 1e308.
        }
        let text = String(decoding: bytes[start..<offset], as: UTF8.self)
        guard let value = Double(text), value.isFinite else {
            throw failure("number out of range")
        }
    }

    /// Reads an integer that a double represents exactly, so that no other parser rounds it.
    package mutating func integer() throws(Failure) -> Int64 {
        skipSpace()
        let start = offset
        try number()
        let text = String(decoding: bytes[start..<offset], as: UTF8.self)
        // 1.0 counts as an integer too.
        let value = Int64(text) ?? Double(text).flatMap { Int64(exactly: $0) }
        guard let value, (-Self.integerMax...Self.integerMax).contains(value) else {
            throw failure("expected an integer of at most 53 bits")
        }
        return value
    }

    private mutating func digits() -> Int {
        let start = offset
        while let byte = next, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) {
            offset += 1
        }
        return offset - start
    }
}
