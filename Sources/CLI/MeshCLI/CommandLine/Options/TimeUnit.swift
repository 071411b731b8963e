// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The suffix of a duration on the command line, as in `500ms`, `90s`, `15m`, `12h` or `30d`.
enum TimeUnit: Int, CaseIterable {
    case milliseconds = 1
    case seconds = 1000
    case minutes = 60_000
    case hours = 3_600_000
    case days = 86_400_000

    var suffix: String { self == .milliseconds ? "ms" : String("\(self)".prefix(1)) }

    /// Converts a duration to this unit, without rounding. A bare number is already in this unit.
    func count<Count: FixedWidthInteger>(
        _ text: String, in range: ClosedRange<Count>
    ) throws -> Count {
        let digits: Substring = text.prefix { !$0.isLetter }
        let suffix: Substring = text[digits.endIndex...]
        guard let number = UInt64(digits),
            let unit = suffix.isEmpty ? self : Self.allCases.first(where: { $0.suffix == suffix })
        else { throw ValidationError("expected a duration such as 90s, 15m, 12h or 30d") }
        let (whole, rest) = (UInt128(number) * UInt128(unit.rawValue))
            .quotientAndRemainder(dividingBy: UInt128(rawValue))
        guard rest == 0 else { throw ValidationError("it must be a whole number of \(self)") }
        guard let count = Count(exactly: whole), range.contains(count) else {
            throw ValidationError("it must be \(range.lowerBound) to \(range.upperBound) \(self)")
        }
        return count
    }
}

extension ArgumentHelp {
    static func duration(_ text: String) -> ArgumentHelp { Self(text, valueName: "duration") }
}

extension Option {
    /// Declares a duration that is stored in `unit`, which is also the unit of a bare number.
    init(
        wrappedValue: Value, duration unit: TimeUnit, in range: ClosedRange<Value> = 0...Value.max,
        help: String
    ) where Value: FixedWidthInteger & Sendable {
        self.init(
            wrappedValue: wrappedValue,
            help: .duration("\(help) Default: \(wrappedValue)\(unit.suffix)."),
            transform: { try unit.count($0, in: range) })
    }

    init<Count: FixedWidthInteger & Sendable>(
        name: NameSpecification = .long, duration unit: TimeUnit,
        in range: ClosedRange<Count> = 0...Count.max, help: String
    ) where Value == Count? {
        self.init(name: name, help: .duration(help)) { text -> Count in
            try unit.count(text, in: range)
        }
    }
}
