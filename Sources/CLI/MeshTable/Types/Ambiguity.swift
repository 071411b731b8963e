// SPDX-License-Identifier: Apache-2.0

/// A reason why a cell that parses as a number, date or boolean may really be text.
///
/// Converting such a cell would lose information, so one ambiguity that the rest of the column does
/// not resolve keeps the whole column as text.
enum Ambiguity: Int, CaseIterable {
    /// `00417`, `4006381333931`, `+34612345678`
    case code
    /// `192.168.178.101`, `+34 612 345 678`, `01.10`
    case separatedCode
    /// `612 345 678`, `12.345.678`
    case groups
    /// `+34`, `(4)`, `18-`
    case sign
    /// `1E5`
    case exponent
    /// `1.10`, which differs from `1.1` only as text.
    case version
    /// `2024.1.2`, `4711-1-2`
    case unusualDate
    /// `NO`, `Y`, `faux`
    case word

    /// The other interpretation, worded to follow "may be" in a warning.
    var alternative: String {
        switch self {
        case .code, .exponent: "a code"
        case .separatedCode, .groups: "a code, an address or a telephone number"
        case .sign: "text and not a signed number"
        case .version: "a version"
        case .unusualDate: "a version or a code"
        case .word: "a word or an abbreviation"
        }
    }

    /// Whether the column's other cells or its name rule out the other interpretation.
    func isResolved(by column: ColumnProfile, hint: NameHint?) -> Bool {
        let isAmount = hint == .amount || column.hasClearAmount
        let isInEveryCell = column[self].count == column.filled
        return switch self {
        case .code, .separatedCode: false
        case .groups: isAmount || column.hasFraction || !isInEveryCell
        case .sign: isAmount || column.hasFraction
        case .exponent: column.hasFraction
        case .version: isAmount || !column.hasOneDecimal
        case .unusualDate: hint == .date
        case .word:
            // This needs an unambiguous cell, or both truth values and a word of over two letters.
            !isInEveryCell || (1..<column.booleans).contains(column.trues) && column.longest > 2
        }
    }
}
