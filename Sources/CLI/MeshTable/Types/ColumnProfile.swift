// SPDX-License-Identifier: Apache-2.0

/// What the cells of one column look like, in constant space.
struct ColumnProfile {
    /// A cell to quote in a message.
    struct Example {
        let text: String
        let line: Int

        var description: String { "\(text) on line \(line)" }
    }

    /// How many cells have some property, and the first of them.
    struct Tally {
        private(set) var count = 0
        private(set) var first: Example?

        mutating func add(_ cell: Bytes, line: Int) {
            count += 1
            if first == nil { first = Example(text: cell.quoted, line: line) }
        }
    }

    private(set) var filled = 0
    private(set) var booleans = 0
    /// A column of nothing but `NO` may hold countries.
    private(set) var hasClearBoolean = false

    private(set) var numbers = 0
    private(set) var hasIdentifier = false
    private(set) var formatted = Tally()
    /// Numbers that can be read with only one of the decimal marks.
    private(set) var pointOnly = Tally()
    private(set) var commaOnly = Tally()
    /// Numbers such as `1,299`, whose value depends on the mark.
    private(set) var eitherMark = Tally()
    private(set) var currency: String?
    private(set) var otherCurrency = Tally()
    /// Numbers with a unit, such as `2.5 kg` or `19%`.
    private(set) var quantities = Tally()
    private(set) var notNumbers = Tally()
    /// Values such as `4.00638E+12`, which is how a spreadsheet shows a barcode.
    private(set) var shortenedCodes = Tally()

    /// Numbers that may be the days by which a spreadsheet counts dates.
    private(set) var serialDays = Tally()
    private(set) var dates = 0
    /// The orders in which all dates are valid.
    private(set) var orders = DateOrder.allCases
    private(set) var localDates = Tally()
    private(set) var orderDependent = Tally()
    private(set) var shortYears = Tally()
    private(set) var notDates = Tally()

    mutating func add(_ row: Row, at index: Int) {
        let (cell, line) = (row[index].trimmed, row.line)
        guard !cell.isEmpty else { return }
        filled += 1
        // Once a column is clearly prose, its cells are only counted.
        let typed = numbers + dates + booleans + quantities.count
        if typed == 0, filled > 1000 { return }
        let isNumber = addNumber(cell, line: line, isNative: row.isNumber(index))
        if !isNumber { notNumbers.add(cell, line: line) }
        if !isNumber, addDate(cell, line: line) { return }
        notDates.add(cell, line: line)
        if !isNumber, (2...9).contains(cell.count), ColumnType.boolean(cell) != nil {
            booleans += 1
            hasClearBoolean = hasClearBoolean || cell.count > 2
        }
    }

    private mutating func addNumber(_ cell: Bytes, line: Int, isNative: Bool) -> Bool {
        let point = NumberText(cell, mark: .point)
        let hasMark = !isNative && cell.contains { $0 == 0x2c || $0 == 0x2e }
        let comma = hasMark ? NumberText(cell, mark: .comma) : point
        guard let number = point ?? comma else {
            if Self.isQuantity(cell) { quantities.add(cell, line: line) }
            return false
        }
        numbers += 1
        if CalendarDate(serial: cell) != nil { serialDays.add(cell, line: line) }
        hasIdentifier = hasIdentifier || number.isIdentifier
        if number.isFormatted { formatted.add(cell, line: line) }
        if comma == nil { pointOnly.add(cell, line: line) }
        if point == nil { commaOnly.add(cell, line: line) }
        if hasMark, point != nil, comma != nil { eitherMark.add(cell, line: line) }
        if hasMark, cell.dropLast().suffix(3).matches("e+1") {
            shortenedCodes.add(cell, line: line)
        }
        currency = currency ?? number.currency
        if let own = number.currency, own != currency { otherCurrency.add(cell, line: line) }
        return true
    }

    private static func isQuantity(_ cell: Bytes) -> Bool {
        guard cell.first?.isDigit == true else { return false }
        let unit = cell.drop { $0.isDigit || $0 == 0x2c || $0 == 0x2e }.trimmed
        return (1...6).contains(unit.count) && !unit.contains(where: \.isDigit)
    }

    private mutating func addDate(_ cell: Bytes, line: Int) -> Bool {
        guard let text = DateText(cell) else { return false }
        let readings = DateOrder.allCases.compactMap { order in
            text.date(in: order).map { (order: order, date: $0) }
        }
        guard let first = readings.first else { return false }
        dates += 1
        if readings.count < DateOrder.allCases.count {
            orders.removeAll { order in !readings.contains { $0.order == order } }
        }
        if !text.isISO { localDates.add(cell, line: line) }
        if text.hasShortYear { shortYears.add(cell, line: line) }
        if readings.contains(where: { $0.date != first.date }) {
            orderDependent.add(cell, line: line)
        }
        return true
    }
}
