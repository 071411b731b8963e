// SPDX-License-Identifier: Apache-2.0

/// A JSON number as an exact decimal: `digits` × 10^`exponent`.
struct SchemaNumber: Hashable, Comparable, Sendable, CustomStringConvertible {
    private var isNegative = false
    /// Without leading or trailing zeros, so equal numbers have equal fields. Empty for zero.
    private(set) var digits: [UInt8] = []
    private var exponent = 0

    /// Reads a number that has passed `StrictJSON`. Fails if its exponent exceeds 32 bits.
    init?(json text: [UInt8]) {
        let mantissa = text.prefix { $0 | 0x20 != UInt8(ascii: "e") }
        var isFraction = false
        for byte in mantissa where byte != UInt8(ascii: "-") {
            if byte == UInt8(ascii: ".") {
                isFraction = true
                continue
            }
            if isFraction { exponent -= 1 }
            let digit = byte - UInt8(ascii: "0")
            if digit != 0 || !digits.isEmpty { digits.append(digit) }
        }
        guard !digits.isEmpty else {
            exponent = 0
            return
        }
        while digits.last == 0 {
            digits.removeLast()
            exponent += 1
        }
        isNegative = text.first == UInt8(ascii: "-")
        guard mantissa.count < text.count else { return }
        let power = String(decoding: text[(mantissa.count + 1)...], as: UTF8.self)
        guard let power = Int32(power) else { return nil }
        exponent += Int(power)
    }

    var isInteger: Bool { exponent >= 0 }
    private var sign: Int { digits.isEmpty ? 0 : isNegative ? -1 : 1 }
    /// The position of the decimal point, counted from the first digit.
    private var point: Int { digits.count + exponent }

    /// The number as a limit on a length, if it is a non-negative integer. No length reaches
    /// `Int.max`, which stands for all larger limits.
    var asCount: Int? {
        guard isInteger, !isNegative else { return nil }
        return point > 18 ? .max : Int(description)
    }

    /// Whether `isMultiple(of:)` accepts this divisor. Up to 19 digits always fit in 64 bits.
    var isDivisor: Bool { sign > 0 && digits.count <= 19 }

    func isMultiple(of divisor: SchemaNumber) -> Bool {
        if digits.isEmpty { return true }
        guard exponent >= divisor.exponent else { return false }
        let modulus = divisor.digits.reduce(UInt128(0)) { $0 * 10 + UInt128($1) }
        // Zeros only add factors of 2 and 5, and the modulus has fewer than 64 of either.
        let zeros = repeatElement(UInt8(0), count: min(exponent - divisor.exponent, 64))
        return (digits + zeros).reduce(UInt128(0)) { ($0 * 10 + UInt128($1)) % modulus } == 0
    }

    static func < (one: Self, other: Self) -> Bool {
        guard one.sign == other.sign else { return one.sign < other.sign }
        let (low, high) = one.isNegative ? (other, one) : (one, other)
        guard low.point == high.point else { return low.point < high.point }
        return low.digits.lexicographicallyPrecedes(high.digits)
    }

    var description: String {
        guard !digits.isEmpty else { return "0" }
        let (minus, text) = (isNegative ? "-" : "", digits.map(String.init).joined())
        guard (-20...40).contains(point) else { return "\(minus)\(text)e\(exponent)" }
        if isInteger { return minus + text + String(repeating: "0", count: exponent) }
        if point > 0 { return "\(minus)\(text.prefix(point)).\(text.dropFirst(point))" }
        return "\(minus)0.\(String(repeating: "0", count: -point))\(text)"
    }
}
