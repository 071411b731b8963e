// SPDX-License-Identifier: Apache-2.0

/// One field of one record, as filters, selectors and SQL all see it.
package struct Cell: Hashable, Sendable {
    /// Classifies the JSON behind a value, for matching and warnings. Raw values are persisted.
    package enum Shape: UInt8, Sendable {
        case plain, missing, null
        /// A value that does not fit the declared type, or an integer beyond 64 bits.
        case invalid
        case list, object, boolean
        /// Text in a field without a type: `"12.90"`, `"4,50"`, `"true"`, or anything else.
        case numericText, formattedNumber, booleanText, otherText
        /// A date that does not sort chronologically as text, such as `25.11.2019`.
        case localDate
        /// Text such as `"1.200"` in a number field. It is read as 1.2, but may mean 1200.
        case ambiguousNumber

        /// Whether an index counts the records that have this shape.
        package var isCounted: Bool { rawValue >= Self.invalid.rawValue }
    }

    package let value: Scalar
    package let shape: Shape

    package init(_ value: Scalar = .null, _ shape: Shape) {
        self.value = value
        self.shape = shape
    }

    /// Converts a value to the type of its field. Operands are converted in the same way.
    package init(_ value: Scalar, as kind: IndexDefinition.Kind) {
        switch (kind, value) {
        case (_, .null): self.init(.null, .null)
        case (.any, .text(let text)): self.init(value, Self.shape(of: text))
        case (.any, .bool), (.boolean, .bool): self.init(value, .boolean)
        case (.any, _), (.number, .integer), (.number, .number): self.init(value, .plain)
        case (.text, _):
            self.init(
                .text(value.plainText), Self.isLocalDate(value.plainText) ? .localDate : .plain)
        case (_, .text(let text)) where text.trimmed.isEmpty: self.init(.null, .null)
        case (.number, _):
            let shape: Shape = Self.mayBeGrouped(value.plainText) ? .ambiguousNumber : .plain
            self = Scalar(decimal: value.plainText).map { Cell($0, shape) } ?? Cell(.null, .invalid)
        case (.boolean, _):
            let flag = Self.booleans[value.plainText.trimmed.lowercased()]
            self = flag.map { Cell(.bool($0), .boolean) } ?? Cell(.null, .invalid)
        }
    }

    /// Converts a JSON number. A text field keeps its digits as written.
    init(digits: String, as kind: IndexDefinition.Kind) {
        let value = kind == .text ? .text(digits) : Scalar(decimal: digits)
        self = value.map { Cell($0, as: kind) } ?? Cell(.null, .invalid)
    }

    private static let booleans = [
        "true": true, "yes": true, "1": true, "false": false, "no": false, "0": false,
    ]

    private static func shape(of text: String) -> Shape {
        guard text.utf8.contains(where: \.isDigit) else {
            if text.trimmed.isEmpty { return .plain }
            let isBoolean = text.utf8.count < 8 && booleans[text.trimmed.lowercased()] != nil
            return isBoolean ? .booleanText : .otherText
        }
        if Scalar(decimal: text) != nil { return .numericText }
        if isLocalDate(text) { return .localDate }
        let isFormatted = text.unicodeScalars.drop { $0 == "-" }.allSatisfy {
            "0123456789.,'% \u{A0}\u{202F}".unicodeScalars.contains($0)
                || $0.properties.generalCategory == .currencySymbol
        }
        return isFormatted ? .formattedNumber : .otherText
    }

    private static func mayBeGrouped(_ text: String) -> Bool {
        let parts = text.trimmed.utf8.drop { $0 == UInt8(ascii: "-") }
            .split(separator: UInt8(ascii: "."))
        return parts.count == 2 && parts[0].count <= 3 && parts[0].first != UInt8(ascii: "0")
            && parts[1].count == 3 && parts[1].allSatisfy(\.isDigit)
    }

    private static func isLocalDate(_ text: String) -> Bool {
        guard text.utf8.first?.isDigit == true else { return false }
        let parts = text.utf8.prefix(11).prefix { $0 != 0x20 }.split { "./-".utf8.contains($0) }
        return parts.count == 3 && parts.allSatisfy { $0.allSatisfy(\.isDigit) }
            && parts[0].count <= 2 && parts[1].count <= 2 && [2, 4].contains(parts[2].count)
    }
}
