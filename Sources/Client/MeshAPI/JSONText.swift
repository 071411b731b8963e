// SPDX-License-Identifier: Apache-2.0

/// Encodes JSON strings (RFC 8259, §7).
public enum JSONText {
    private static let digits = Array("0123456789abcdef".utf8)

    /// Appends UTF-8 text as a quoted and escaped JSON string.
    public static func append(_ text: [UInt8], to json: inout [UInt8]) {
        text.withUnsafeBufferPointer { append($0, to: &json) }
    }

    static func append(_ text: UnsafeBufferPointer<UInt8>, to json: inout [UInt8]) {
        json.append(UInt8(ascii: "\""))
        if endOfPlainText(in: text, from: 0) == text.count {
            json += text
        } else {
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 6 * text.count) {
                json += escape(text, into: $0)
            }
        }
        json.append(UInt8(ascii: "\""))
    }

    /// The offset of the next quote, backslash or control character, or else of the end.
    package static func endOfPlainText(in text: UnsafeBufferPointer<UInt8>, from start: Int) -> Int
    {
        let raw = UnsafeRawBufferPointer(text)
        let ones: UInt64 = 0x0101_0101_0101_0101
        var offset: Int = start
        while offset + 8 <= raw.count {
            let word: UInt64 = raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
                .littleEndian
            // A matching byte underflows, which sets its top bit. XOR 2 moves the quote to 0x20.
            let quotesAndControls: UInt64 = (word ^ (ones * 2)) &- ones * 0x21
            let backslashes: UInt64 = (word ^ (ones * 0x5c)) &- ones
            let matches: UInt64 = (quotesAndControls | backslashes) & ~word & (ones * 0x80)
            if matches != 0 { return offset + matches.trailingZeroBitCount / 8 }
            offset += 8
        }
        return text[offset...].firstIndex(where: isEscaped) ?? text.count
    }

    private static func isEscaped(_ byte: UInt8) -> Bool {
        byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
    }

    /// - Parameter buffer: has six bytes for each byte of the text.
    private static func escape(
        _ text: UnsafeBufferPointer<UInt8>, into buffer: UnsafeMutableBufferPointer<UInt8>
    ) -> UnsafeBufferPointer<UInt8> {
        var count: Int = 0
        func put(_ byte: UInt8) {
            buffer[count] = byte
            count += 1
        }
        for byte in text {
            guard isEscaped(byte) else {
                put(byte)
                continue
            }
            put(UInt8(ascii: "\\"))
            switch byte {
            case 0x08: put(UInt8(ascii: "b"))
            case 0x09: put(UInt8(ascii: "t"))
            case 0x0a: put(UInt8(ascii: "n"))
            case 0x0c: put(UInt8(ascii: "f"))
            case 0x0d: put(UInt8(ascii: "r"))
            case 0..<0x20:
                for letter in "u00".utf8 { put(letter) }
                put(digits[Int(byte >> 4)])
                put(digits[Int(byte & 15)])
            default: put(byte)
            }
        }
        return UnsafeBufferPointer(rebasing: buffer[..<count])
    }
}
