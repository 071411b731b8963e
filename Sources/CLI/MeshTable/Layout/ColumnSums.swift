// SPDX-License-Identifier: Apache-2.0

/// The running sum of each column, which distinguishes a row of totals from a product called Total.
///
/// The decimal mark is not yet known, so each sum is kept for both marks. Sums are approximate
/// and are never stored.
struct ColumnSums {
    /// A value parsed with a decimal point, and with a decimal comma.
    private typealias Readings = SIMD2<Double>

    /// The sums up to the last subtotal row. `section` has the sums of the rows after it.
    private var earlier: [Readings]
    private var section: [Readings]
    private var isAlwaysFilled: [Bool]
    private(set) var rowCount = 0

    init(width: Int) {
        earlier = Array(repeating: .zero, count: width)
        section = earlier
        isAlwaysFilled = Array(repeating: true, count: width)
    }

    mutating func add(_ row: Row) {
        rowCount += 1
        for index in section.indices {
            let cell = row[index]
            section[index] += Self.value(cell)
            if cell.isEmpty { isAlwaysFilled[index] = false }
        }
    }

    /// Whether the row leaves a cell empty that all earlier rows have filled.
    func hasUnusualGap(_ row: Row) -> Bool {
        isAlwaysFilled.indices.contains { isAlwaysFilled[$0] && row[$0].isEmpty }
    }

    /// Starts the rows that the next subtotal covers.
    mutating func endSection() {
        for index in section.indices {
            earlier[index] += section[index]
            section[index] = .zero
        }
    }

    /// Whether a cell is the sum of its section or of all rows. A sum of zero proves nothing.
    func isSum(_ cell: Bytes, at index: Int) -> Bool {
        guard index < section.count else { return false }
        let value = Self.value(cell)
        // A spreadsheet adds before it rounds to cents, and the errors partly cancel.
        let tolerance = 0.01 * Double(rowCount).squareRoot()
        return [section[index], section[index] + earlier[index]].contains { sum in
            value.indices.contains { value[$0] != 0 && abs(value[$0] - sum[$0]) < tolerance }
        }
    }

    /// Reads only digits, marks and signs. Unlike `NumberText` it validates nothing, because it
    /// runs on every cell.
    private static func value(_ cell: Bytes) -> Readings {
        guard cell.count <= 32 else { return .zero }
        // `point` and `comma` are the divisors that apply if that character is the decimal mark.
        var (digits, sign, point, comma) = (0.0, 1.0, 0.0, 0.0)
        for byte in cell {
            switch byte {
            case _ where byte.isDigit:
                (digits, point, comma) = (10 * digits + Double(byte - 0x30), 10 * point, 10 * comma)
            case UInt8(ascii: "."): point = 1
            case UInt8(ascii: ","): comma = 1
            case UInt8(ascii: "-"), UInt8(ascii: "("): sign = -1
            default: break
            }
        }
        return Readings(sign * digits / max(point, 1), sign * digits / max(comma, 1))
    }
}
