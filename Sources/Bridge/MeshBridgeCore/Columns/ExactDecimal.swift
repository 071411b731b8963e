// SPDX-License-Identifier: Apache-2.0

/// A decimal number of any length. Equal numbers have one representation.
struct ExactDecimal {
    private static let zero = UInt8(ascii: "0")
    private static let exponentMax = 1000

    private let isNegative: Bool
    /// ASCII digits without zeros at either end.
    private let digits: [UInt8]
    /// The power of ten of the last digit.
    private let exponent: Int

    init?(_ text: String) {
        let hasSign = text.utf8.first == UInt8(ascii: "-")
        let parts = text.utf8.dropFirst(hasSign ? 1 : 0).split(
            maxSplits: 1, omittingEmptySubsequences: false,
            whereSeparator: { "eE".utf8.contains($0) })
        let groups = parts[0].split(
            separator: UInt8(ascii: "."), maxSplits: 1, omittingEmptySubsequences: false)
        let all = Array(groups.joined())
        guard !groups.contains(where: \.isEmpty), all.allSatisfy({ $0 &- Self.zero < 10 }),
            let power = parts.count == 2 ? Int(Substring(parts[1])) : 0,
            (-Self.exponentMax...Self.exponentMax).contains(power)
        else { return nil }
        let trailingZeros = all.reversed().prefix { $0 == Self.zero }.count
        digits = Array(all.dropLast(trailingZeros).drop { $0 == Self.zero })
        exponent = digits.isEmpty ? 0 : power + trailingZeros - (all.count - groups[0].count)
        isNegative = hasSign && !digits.isEmpty
    }

    var isZero: Bool { digits.isEmpty }

    /// Whether the number has at most `precision` digits after rounding it to `scale` decimal
    /// places, with ties away from zero.
    func fits(precision: Int, scale: Int) -> Bool {
        let keptCount: Int = digits.count + exponent + scale
        guard keptCount == precision else { return keptCount < precision }
        let firstOverflow: [UInt8] = Array((String(repeating: "9", count: precision) + "5").utf8)
        return digits.lexicographicallyPrecedes(firstOverflow)
    }

    var integer: Int64? {
        guard exponent >= 0 else { return nil }
        let all = digits + repeatElement(Self.zero, count: exponent)
        return Int64((isNegative ? "-0" : "0") + String(decoding: all, as: UTF8.self))
    }
}
