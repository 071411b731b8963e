// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Writes bytes as groups of six digits for reading aloud. Each group has its own check, so that an
/// error names the group to repeat. See the article `OfflineUnlock`.
package struct DigitGroups: Sendable {
    package enum Typo: Error, Equatable, CustomStringConvertible {
        case character(Unicode.Scalar)
        case length(Int, expected: Int)
        /// The groups are numbered from 1.
        case groups([Int])

        package var description: String {
            switch self {
            case .character(let scalar): "'\(scalar.escaped(asASCII: true))' is not a digit"
            case .length(let count, let expected): "it needs \(expected) digits, but has \(count)"
            case .groups(let numbers):
                (numbers.count == 1 ? "check group " : "check groups ")
                    + numbers.map { String($0) }.joined(separator: ", ")
            }
        }
    }

    // An unlock code has eight groups, and a challenge has three. They share no remainder.
    static let code: DigitGroups = DigitGroups(remainders: 1...8)
    static let challenge: DigitGroups = DigitGroups(remainders: 9...11)

    private static let width: Int = 6
    private static let modulus: Int = 13

    /// A group is its 16-bit value times `modulus`, plus a remainder that is unique to the group's
    /// position. A wrong digit or a misplaced group therefore gives the wrong remainder.
    let remainders: ClosedRange<Int>

    /// - Parameter bytes: two for each group.
    func format(_ bytes: [UInt8]) -> String {
        remainders.enumerated().map { (index: Int, remainder: Int) -> String in
            let value = Int(bytes[2 * index]) << 8 | Int(bytes[2 * index + 1])
            let digits = String(value * Self.modulus + remainder)
            return String(repeating: "0", count: Self.width - digits.count) + digits
        }.joined(separator: "-")
    }

    func parse(_ text: String) throws(Typo) -> [UInt8] {
        var bytes: [UInt8] = []
        var wrong: [Int] = []
        for (index, digits) in try groups(in: text).enumerated() {
            guard let value: UInt16 = value(of: digits, at: index) else {
                wrong.append(index + 1)
                continue
            }
            bytes += [UInt8(value >> 8), UInt8(value & 0xff)]
        }
        guard wrong.isEmpty else { throw .groups(wrong) }
        return bytes
    }

    private func value(of digits: [Int], at index: Int) -> UInt16? {
        guard digits.count == Self.width else { return nil }
        let number: Int = digits.reduce(0) { $0 * 10 + $1 }
        guard number % Self.modulus == remainders.lowerBound + index else { return nil }
        return UInt16(exactly: number / Self.modulus)
    }

    /// Splits the digits into groups. If their total is wrong, it follows the typed spacing, so
    /// that the error can name the group with the missing or extra digit.
    private func groups(in text: String) throws(Typo) -> [[Int]] {
        let words = text.unicodeScalars.split(whereSeparator: Self.isSeparator)
        let typed: [[Int]] = try words.map { word throws(Typo) in try word.map(Self.digit) }
        let all: [Int] = Array(typed.joined())
        let expected: Int = remainders.count * Self.width
        guard all.count == expected else {
            if typed.count == remainders.count { return typed }
            throw .length(all.count, expected: expected)
        }
        return all.chunks(of: Self.width).map { Array($0) }
    }

    private static func isSeparator(_ scalar: Unicode.Scalar) -> Bool {
        let properties: Unicode.Scalar.Properties = scalar.properties
        return properties.isWhitespace || properties.isDash || scalar == "." || scalar == ","
            || properties.isDefaultIgnorableCodePoint
    }

    private static func digit(_ scalar: Unicode.Scalar) throws(Typo) -> Int {
        if "Oo".unicodeScalars.contains(scalar) { return 0 }
        if "IiLl".unicodeScalars.contains(scalar) { return 1 }
        guard scalar.properties.numericType == .decimal,
            let value: Int = Character(scalar).wholeNumberValue
        else { throw .character(scalar) }
        return value
    }
}
