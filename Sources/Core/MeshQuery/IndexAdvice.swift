// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Suggests the index that a query lacks, inferring field types from the query and sample values.
package enum IndexAdvice {
    package static let sampleSize = 100

    /// Returns the existing definition with the missing fields added. `samples` are stored values.
    package static func definition(
        adding missing: Query.Missing, to existing: IndexDefinition?, samples: [[UInt8]]
    ) -> IndexDefinition {
        let paths = missing.fields
        let extractor = FieldExtractor(IndexDefinition(fields: paths.map { .init($0) }))
        let extracts = samples.map(extractor.extract)
        let added = paths.map { path in
            let uses = missing.uses.filter { $0.path == path }
            let cells = extracts.flatMap { extractor.cells(of: path, in: $0) }
            return IndexDefinition.Field(path, kind(for: uses.compactMap(\.test), cells))
        }
        return IndexDefinition(
            fields: (existing?.fields ?? []) + added,
            texts: missing.needsText ? textFields(in: samples) : existing?.texts ?? [],
            tokenizer: existing?.tokenizer ?? .words, locale: existing?.locale)
    }

    package static func command(_ definition: IndexDefinition, of namespace: String) -> String {
        var words = ["meshctl", "index", "create", namespace]
        let fields = definition.fields.map(\.description)
        let needsSeparator = fields.contains { $0.hasPrefix("-") }
        if !needsSeparator { words += fields }
        for text in definition.texts.map(\.description) {
            words += text.hasPrefix("-") ? ["--text=\(text)"] : ["--text", text]
        }
        if definition.tokenizer == .trigrams { words.append("--trigrams") }
        if let locale = definition.locale { words += ["--locale", locale] }
        if needsSeparator { words += ["--"] + fields }
        return words.map(shellWord).joined(separator: " ")
    }

    static func shellWord(_ word: String) -> String {
        let isSafe = word.utf8.allSatisfy {
            $0 >= 0x80 || $0.isLetter || $0.isDigit || "_-.:=".utf8.contains($0)
        }
        if isSafe { return word }
        return "'" + word.unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }

    /// Infers a field's type from the query's tests, and then from the sampled values (`cells`).
    /// Numeric text suggests a number, except for codes such as "007".
    private static func kind(for tests: [FieldTest], _ cells: [Cell]) -> IndexDefinition.Kind {
        let operands = tests.flatMap(\.operands).filter { $0 != .null }
        let textCells = cells.filter { $0.value.isText && $0.shape != .plain }
        func allFit(_ values: [Scalar], _ kind: IndexDefinition.Kind) -> Bool {
            values.allSatisfy { Cell($0, as: kind).shape != .invalid }
        }
        let needsText = tests.contains {
            switch $0 {
            case .begins, .matches, .contains, .compares(_, .text): true
            default: false
            }
        }
        // In a field without a declared type, only an integer beyond 64 bits is `invalid`.
        let hasLongIntegers = cells.contains { $0.shape == .invalid }
        if needsText {
            return hasLongIntegers || cells.contains(where: \.value.isNumber) ? .text : .any
        }
        if tests.contains(where: \.isRange) {
            // A range suggests numbers, unless the values are ISO 8601 dates, as for `at=gte.2026`.
            let areDates =
                !textCells.isEmpty && textCells.allSatisfy { isISODate($0.value.plainText) }
            return areDates ? .text : .number
        }
        if hasLongIntegers { return .text }
        let values = cells.map(\.value) + operands
        if textCells.isEmpty { return .any }
        if operands.contains(where: \.isBool) { return allFit(values, .boolean) ? .boolean : .any }
        guard allFit(values, .number) else {
            let comparesNumbers = !operands.isEmpty && operands.allSatisfy(\.isNumber)
            return comparesNumbers ? .text : .any
        }
        return textCells.contains(where: \.value.plainText.hasLeadingZeroOrPlus) ? .text : .number
    }

    private static func isISODate(_ text: String) -> Bool {
        text.utf8.prefix(4).allSatisfy(\.isDigit) && text.utf8.dropFirst(4).first == 0x2d
    }

    /// The top-level members that suit full-text search; a placeholder if no sample has any.
    private static func textFields(in samples: [[UInt8]]) -> [FieldPath] {
        var names: [String] = []
        for sample in samples {
            guard var json = try? StrictJSON(sample), var members = try? json.beginObject() else {
                continue
            }
            while let name = try? json.nextMember(&members) {
                guard json.kind == .text else {
                    try? json.skipValue()
                    continue
                }
                guard let text = try? json.text() else { break }
                let isWords = Cell(.text(text), as: .any).shape == .otherText && !isISODate(text)
                if isWords { names.append(name) }
            }
        }
        let paths = names.distinct.compactMap { FieldPath($0.quoted) }.filter { !$0.isBuiltIn }
        let placeholder = FieldPath(list: nil, names: ["FIELD"])
        return paths.isEmpty ? [placeholder] : Array(paths.prefix(IndexDefinition.textsMax))
    }
}

extension FieldExtractor {
    /// Every value that a record has for a field.
    package func cells(of path: FieldPath, in extract: ExtractedFields) -> [Cell] {
        if let field = fields.firstIndex(where: { $0.path == path }) {
            return [extract.fields[field]]
                + extract.implicitListValues.filter { $0.field == field }.map(\.cell)
        }
        guard let list = lists.firstIndex(where: { $0.path == path.list }),
            let field = lists[list].fields.firstIndex(where: { $0.path == path })
        else { return [] }
        return extract.elements[list].map { $0[field] }
    }
}
