// SPDX-License-Identifier: Apache-2.0

/// The notations inside a worksheet's XML.
package enum CellText {
    /// The zero-based column of a reference such as `AB12`.
    package static func column(of reference: String) -> Int? {
        let letters = reference.utf8.prefix(while: \.isLetter)
        guard (1...3).contains(letters.count) else { return nil }
        return letters.reduce(0) { 26 * $0 + Int($1 & 0x1f) } - 1
    }

    /// The letters of a zero-based column.
    static func name(ofColumn index: Int) -> String {
        let letter = String(Unicode.Scalar(UInt8(0x41 + index % 26)))
        return index < 26 ? letter : name(ofColumn: index / 26 - 1) + letter
    }

    /// Resolves `_x000D_`, which stands for a character that XML cannot hold.
    package static func unescaped(_ text: [UInt8]) -> [UInt8] {
        guard text.contains(UInt8(ascii: "_")) else { return text }
        var (rest, result) = (text[...], [UInt8]())
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "_"), rest.first == UInt8(ascii: "x"),
                rest.dropFirst(5).first == byte,
                let value = UInt32(rest.dropFirst().prefix(4).string, radix: 16),
                let scalar = Unicode.Scalar(value)
            {
                UTF8.encode(scalar) { result.append($0) }
                rest = rest.dropFirst(6)
            } else {
                result.append(byte)
            }
        }
        return result
    }
}
