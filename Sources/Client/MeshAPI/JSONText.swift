// SPDX-License-Identifier: Apache-2.0

/// Encodes JSON strings (RFC 8259, §7).
public enum JSONText {
    private static let digits = Array("0123456789abcdef".utf8)

    /// Appends UTF-8 text as a quoted and escaped JSON string.
    public static func append(_ text: [UInt8], to json: inout [UInt8]) {
        text.withUnsafeBufferPointer { append($0, to: &json) }
    }

    static func append(_ text: UnsafeBufferPointer<UInt8>, to json: inout [UInt8]) {
        let escapeCount: Int = text.reduce(0) { $0 &+ (isEscaped($1) ? 1 : 0) }
        json.append(UInt8(ascii: "\""))
        if escapeCount == 0 {
            json += text
        } else {
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: text.count + 5 * escapeCount) {
                json += escape(text, into: $0)
            }
        }
        json.append(UInt8(ascii: "\""))
    }

    private static func isEscaped(_ byte: UInt8) -> Bool {
        byte < 0x20 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
    }

    /// - Parameter buffer: has six bytes for each byte that is escaped, and one for each other.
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
