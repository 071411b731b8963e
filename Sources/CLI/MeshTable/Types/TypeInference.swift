// SPDX-License-Identifier: Apache-2.0

/// Decides the type of each column from all of its cells. A doubtful column stays text.
struct TypeInference {
    /// A type, and what the user should know about it.
    struct Verdict {
        var type = ColumnType.text
        var warning: String?
    }

    private let options: TypeOptions
    /// The decimal mark that the table's unambiguous numbers agree on.
    private let commonMark: DecimalMark?

    init(_ options: TypeOptions, profiles: [ColumnProfile]) {
        self.options = options
        let numeric = profiles.filter { $0.numbers == $0.filled }
        let hasPoint = numeric.contains { $0.pointOnly.count > 0 }
        let hasComma = numeric.contains { $0.commaOnly.count > 0 }
        commonMark = hasPoint == hasComma ? nil : hasPoint ? .point : .comma
    }

    /// - Throws: if a declared column needs `--decimal` or `--date-format`.
    func verdict(on column: ColumnProfile, named name: String, declared: ColumnKind?)
        throws(TableError) -> Verdict
    {
        guard let declared else {
            if column.serialDays.count == column.filled, let example = column.serialDays.first,
                Self.suggestsDate(name)
            {
                return Verdict(
                    warning:
                        "kept as text: \(example.description) may be a spreadsheet's day number; give --column '\(name):date' or --column '\(name):number'"
                )
            }
            return options.infers
                ? infer(column, named: name) : Verdict(warning: advice(on: column))
        }
        let verdict =
            switch declared {
            case .text: Verdict()
            case .boolean: Verdict(type: .boolean)
            case .number: number(column)
            case .date: date(column)
            }
        if verdict.type == .text, let reason = verdict.warning {
            throw TableError("column '\(name)': \(reason)")
        }
        return verdict
    }

    private func infer(_ column: ColumnProfile, named name: String) -> Verdict {
        var verdict = Verdict()
        if column.filled == 0 || column.hasIdentifier { return verdict }
        let remedy = "correct it, or confirm with --column '\(name):text'"
        if column.booleans == column.filled, column.hasClearBoolean {
            verdict.type = .boolean
        } else if let example = column.shortenedCodes.first {
            verdict.warning = Self.shortened(example)
        } else if column.numbers == column.filled {
            verdict = number(column)
            if case .number(let mark) = verdict.type,
                let misfit = (mark == .point ? column.commaOnly : column.pointOnly).first
            {
                verdict = Verdict(
                    warning: "\(misfit.description) does not fit --decimal '\(mark.rawValue)'")
            }
        } else if column.dates == column.filled {
            verdict = date(column)
            if case .date(let order) = verdict.type, !column.orders.contains(order) {
                verdict = Verdict(warning: "its dates do not fit --date-format")
            }
        } else if 2 * column.numbers >= column.filled, let misfit = column.notNumbers.first {
            verdict.warning = "\(misfit.description) is not a number; \(remedy)"
        } else if 2 * column.dates >= column.filled, let misfit = column.notDates.first {
            verdict.warning = "\(misfit.description) is not a date; \(remedy)"
        } else if 2 * column.quantities.count > column.filled, let first = column.quantities.first {
            verdict.warning = "\(first.description) has a unit; \(remedy)"
        } else if column.hasClearBoolean, 2 * column.booleans > column.filled {
            verdict.warning = "some values are neither true nor false; \(remedy)"
        }
        if verdict.type == .text { verdict.warning = verdict.warning.map { "kept as text: \($0)" } }
        return verdict
    }

    private func number(_ column: ColumnProfile) -> Verdict {
        if let other = column.otherCurrency.first {
            return Verdict(warning: "\(other.description) has another currency than earlier rows")
        }
        var mark = options.decimal
        if mark == nil, let point = column.pointOnly.first, let comma = column.commaOnly.first {
            return Verdict(
                warning:
                    "\(point.description) and \(comma.description) have different decimal marks (see --decimal)"
            )
        }
        if mark == nil, column.commaOnly.count + column.pointOnly.count > 0 {
            mark = column.commaOnly.count > 0 ? .comma : .point
        }
        var notes = column.currency.map { ["the currency '\($0)' is not stored"] } ?? []
        if mark == nil, let example = column.eitherMark.first {
            guard let commonMark else { return Verdict(warning: Self.ambiguous(example)) }
            mark = commonMark
            notes.append(
                """
                \(example.description) is read with the decimal mark '\(commonMark.rawValue)' of \
                other columns; confirm with --decimal
                """)
        }
        return Verdict(
            type: .number(mark ?? .point),
            warning: notes.isEmpty ? nil : notes.joined(separator: "; "))
    }

    private func date(_ column: ColumnProfile) -> Verdict {
        if let order = options.dateOrder { return Verdict(type: .date(order)) }
        let remedy = "give --date-format, such as DD.MM.YYYY or MM/DD/YYYY"
        guard let order = column.orders.first else {
            return Verdict(
                warning: "its dates mix day-first and month-first order; correct them, or \(remedy)"
            )
        }
        if let example = column.shortYears.first {
            return Verdict(warning: "\(example.description) has a two-digit year; \(remedy)")
        }
        if column.orders.count > 1, let example = column.orderDependent.first {
            return Verdict(warning: "\(example.description) is an ambiguous date; \(remedy)")
        }
        return Verdict(type: .date(order))
    }

    /// Why an index would misread a column that is stored as text.
    private func advice(on column: ColumnProfile) -> String? {
        if let example = column.shortenedCodes.first { return Self.shortened(example) }
        if 2 * column.dates > column.filled, let example = column.localDates.first {
            return
                "dates such as \(example.description) are stored as text and will not sort by date; use --types, with --date-format if the order is ambiguous"
        }
        guard 2 * column.numbers >= column.filled else { return nil }
        if let example = column.formatted.first {
            return
                "numbers such as \(example.description) are stored as text that queries cannot read as numbers; use --types, with --decimal ',' for a decimal comma"
        }
        guard commonMark == .comma, let example = column.eitherMark.first else { return nil }
        return Self.ambiguous(example)
    }

    private static func suggestsDate(_ name: String) -> Bool {
        let hints = [
            "date", "datum", "fecha", "day", "since", "until", "due", "expires", "expiry",
            "created", "updated",
        ]
        return name.lowercased().split { !$0.isLetter }.contains { word in
            hints.contains(String(word)) || word.hasSuffix("date") || word.hasSuffix("datum")
        }
    }

    private static func ambiguous(_ example: ColumnProfile.Example) -> String {
        "\(example.description) may have a decimal mark or a thousands separator; give --decimal '.' or --decimal ','"
    }

    static func shortened(_ example: ColumnProfile.Example) -> String {
        "\(example.description) may be a long code that a spreadsheet has rounded; format the column as text there and save again"
    }
}
