// SPDX-License-Identifier: Apache-2.0

/// The encodings of text files. As in browsers, `latin1` is read as Windows-1252.
package enum TextEncoding: String, CaseIterable, Sendable {
    case utf8, utf16le, utf16be, latin1
    case windows1252 = "windows-1252"

    /// Accepts the usual spellings, such as `UTF-8` and `cp1252`.
    package init?(name: String) {
        switch name.lowercased().filter({ $0 != "-" && $0 != "_" }) {
        case "utf8": self = .utf8
        case "utf16", "utf16le": self = .utf16le
        case "utf16be": self = .utf16be
        case "latin1", "iso88591": self = .latin1
        case "windows1252", "cp1252": self = .windows1252
        default: return nil
        }
    }
}

/// Converts a stream to valid UTF-8 without a byte-order mark.
///
/// A byte-order mark decides the encoding. Without one, and unless the caller names an encoding,
/// the first non-ASCII character decides between UTF-8 and Windows-1252. The text before an
/// invalid byte is returned before the error is thrown.
package final class TextDecoder {
    /// The characters 0x80 to 0x9F of Windows-1252. The five unassigned ones map to themselves.
    private static let windowsScalars = Array(
        "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ".unicodeScalars)

    /// Nil while the text has been ASCII.
    package private(set) var encoding: TextEncoding?
    private let source: ByteStream
    private let warnings: Warnings
    private var pending: [UInt8] = []
    private var isStarted = false
    private var isAtEnd = false
    private var isGuess = false
    private var failure: TableError?

    package init(_ source: @escaping ByteStream, encoding: TextEncoding?, warnings: Warnings) {
        self.source = source
        self.encoding = encoding
        self.warnings = warnings
    }

    package func read() throws -> [UInt8] {
        if !isStarted { try start() }
        var text: [UInt8] = []
        while text.isEmpty {
            if let failure { throw failure }
            if pending.count < 4, !isAtEnd {
                let chunk = try source()
                isAtEnd = chunk.isEmpty
                pending += chunk
                continue
            }
            if pending.isEmpty { break }
            // Every character that starts before the limit is complete.
            let limit = isAtEnd ? pending.count : pending.count - 3
            let used =
                switch encoding {
                case nil, .utf8: copyUTF8(upTo: limit, to: &text)
                case .utf16le, .utf16be: convertUTF16(upTo: limit, to: &text)
                case .latin1, .windows1252: convertWindows1252(upTo: limit, to: &text)
                }
            pending.removeFirst(used)
        }
        return text
    }

    private func start() throws {
        isStarted = true
        pending = try readStart(of: source, count: 4)
        let marks: [([UInt8], TextEncoding)] = [
            ([0xef, 0xbb, 0xbf], .utf8), ([0xff, 0xfe], .utf16le), ([0xfe, 0xff], .utf16be),
        ]
        if let (mark, marked) = marks.first(where: { pending.starts(with: $0.0) }) {
            pending.removeFirst(mark.count)
            encoding = marked
        } else if encoding == nil {
            let zeros = pending.prefix(4).map { $0 == 0 }
            if zeros == [false, true, false, true] { encoding = .utf16le }
            if zeros == [true, false, true, false] { encoding = .utf16be }
        }
    }

    private func copyUTF8(upTo limit: Int, to text: inout [UInt8]) -> Int {
        let bytes = pending
        var index = 0
        while index < limit {
            if bytes[index] < 0x80 {
                index += 1
            } else if let length = utf8Length(at: index) {
                encoding = .utf8
                index += length
            } else if encoding == nil {
                (encoding, isGuess) = (.windows1252, true)
                warnings.add(
                    "the text is not UTF-8 and was read as Windows-1252; check its accents, and confirm with --encoding windows-1252"
                )
                break
            } else {
                failure = TableError("not valid UTF-8 (see --encoding)")
                break
            }
        }
        text += bytes[..<index]
        return index
    }

    private func utf8Length(at index: Int) -> Int? {
        var (parser, bytes) = (UTF8.ForwardParser(), pending[index...].makeIterator())
        guard case .valid(let scalar) = parser.parseScalar(from: &bytes) else { return nil }
        return scalar.count
    }

    private func convertUTF16(upTo limit: Int, to text: inout [UInt8]) -> Int {
        func unit(_ index: Int) -> UInt32? {
            guard index + 1 < pending.count else { return nil }
            let (first, second) = (UInt32(pending[index]), UInt32(pending[index + 1]))
            return encoding == .utf16le ? second << 8 | first : first << 8 | second
        }
        var index = 0
        while index < limit {
            var value = unit(index)
            // Combine a high surrogate (0xD800 to 0xDBFF) with a low one (0xDC00 to 0xDFFF).
            if let high = value, high >> 10 == 0x36, let low = unit(index + 2), low >> 10 == 0x37 {
                value = 0x10000 + ((high & 0x3ff) << 10 | low & 0x3ff)
                index += 2
            }
            guard let scalar = value.flatMap(Unicode.Scalar.init) else {
                failure = TableError("not valid UTF-16; the file may be truncated")
                break
            }
            UTF8.encode(scalar) { text.append($0) }
            index += 2
        }
        return index
    }

    private func convertWindows1252(upTo limit: Int, to text: inout [UInt8]) -> Int {
        for index in 0..<limit {
            let byte = pending[index]
            if byte < 0x80 {
                text.append(byte)
                continue
            }
            let scalar = byte < 0xa0 ? Self.windowsScalars[Int(byte - 0x80)] : Unicode.Scalar(byte)
            if isGuess, isImplausible(scalar, at: index) {
                failure = TableError(
                    "the text is neither UTF-8 nor Western European; save the file as UTF-8, or name its --encoding"
                )
                return index
            }
            UTF8.encode(scalar) { text.append($0) }
        }
        return limit
    }

    /// Western European text has no unassigned bytes, no UTF-8 and no long runs of accents.
    private func isImplausible(_ scalar: Unicode.Scalar, at index: Int) -> Bool {
        (0x80..<0xa0).contains(scalar.value)
            || (pending[index] == 0xc3 && utf8Length(at: index) != nil)
            || pending[index...].prefix(4).count { $0 > 0xa0 } == 4
    }
}
