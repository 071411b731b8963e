// SPDX-License-Identifier: Apache-2.0

import MeshCore

/// Turns the rows of a table into records.
///
/// If any column may get a type, the table is read twice, so that a late row cannot contradict a
/// guess. Otherwise the columns are profiled while they are read, for the warnings.
package final class TableRecords: InputRecords {
    package let names: [String]
    package private(set) var types: [ColumnType]
    package private(set) var skippedCount: Int = 0

    private let options: RecordOptions
    private let warnings: Warnings
    /// For each column in `names`, the index of its cell in a row. `keys`, `counter` (the column
    /// with a counter's amount) and the keys of `declared` are positions in `names`.
    private let indexes: [Int]
    private let keys: [Int]
    /// The indexes of the cells that a row needs in order not to be skipped.
    private let needed: [Int]
    private let counter: Int?
    private var declared: [Int: ColumnKind] = [:]
    /// Each field's `"name":`, after a brace or a comma.
    private var prefixes: [[UInt8]] = []
    private var profiles: [ColumnProfile]
    private let isTyped: Bool
    private let rows: DataRows
    private var row = Row()

    package init(_ table: Table, options: RecordOptions, warnings: Warnings) throws {
        let header = table.header
        let names = header.columns.map { options.lowercasesNames ? $0.name.lowercased() : $0.name }
        func position(_ name: String, for flag: String) throws(TableError) -> Int {
            if let position = header.position(of: name) { return position }
            throw TableError(
                "no column '\(name)' for \(flag); the columns are \(Header.list(names))",
                line: header.row.line)
        }
        guard !options.lowercasesNames || Set(names).count == names.count else {
            throw TableError(
                "two columns differ only in case (see --number-columns)", line: header.row.line)
        }
        self.names = names
        self.options = options
        self.warnings = warnings
        indexes = header.columns.map(\.index)
        keys =
            try options.key.map { try position($0, for: "--key") }
            + options.optionalKey.map { try position($0, for: "--optional-key") }
        needed = try options.skipsEmpty.map {
            header.columns[try position($0, for: "--skip-empty")].index
        }
        counter =
            try options.isCounter ? options.counterPosition(in: names, line: header.row.line) : nil
        for (column, kind) in options.types.declared {
            declared[try position(column, for: "--column")] = kind
        }
        if let counter { declared[counter] = .number }
        isTyped = options.types.infers || !declared.isEmpty
        types = names.map { _ in .text }
        profiles = names.map { _ in ColumnProfile() }
        let used: CounterColumns? = counter.map { [keys, indexes, needed] value in
            (keys.map { indexes[$0] } + needed, indexes[value])
        }
        rows = try table.rows(counter: used, warnings: warnings)
        for name in names {
            var prefix = [UInt8(ascii: prefixes.isEmpty ? "{" : ",")]
            JSONString.append(Bytes(name.utf8), to: &prefix)
            prefixes.append(prefix + [UInt8(ascii: ":")])
        }
        for (wanted, key) in zip(options.key, keys)
        where names[key] != wanted && !options.lowercasesNames && counter == nil {
            warnings.add(
                "--key \(wanted) is the column '\(names[key])'; fields keep the header's spelling unless you give --lowercase-names"
            )
        }
        if isTyped { try inferTypes(of: table, counter: used) }
    }

    package func next() throws -> ImportRecord? {
        while try rows.read(into: &row) {
            if isSkipped {
                skippedCount += 1
                continue
            }
            if !isTyped { profile() }
            return try ImportRecord(line: row.line, key: try key(), value: try value())
        }
        return nil
    }

    /// Adds the warnings about columns that stay text. Call it after the last row that is read.
    package func finish() throws {
        if !isTyped { try decideTypes() }
    }

    private var isSkipped: Bool { needed.contains { row[$0].trimmed.isEmpty } }

    private func key() throws(TableError) -> [UInt8] {
        var key: [UInt8] = []
        for (part, position) in keys.enumerated() {
            let cell: Bytes = row[indexes[position]]
            let text: Bytes = declared[position] == .code ? ColumnType.code(in: cell) : cell
            if text.isEmpty {
                guard part < options.key.count else { continue }
                throw .emptyKey(names[position], line: row.line)
            }
            let isRounded: Bool =
                text.isRoundedCode
                || row.notes.contains { $0.index == indexes[position] && $0.note == .rounded }
            if isRounded, !options.allowsRoundedKeys {
                throw .roundedKey(text, in: names[position], line: row.line)
            }
            if part > 0 { key.append(UInt8(ascii: "/")) }
            key += text
        }
        if key[...].trimmed.count < key.count {
            warnings.add("a key starts or ends with a space", line: row.line)
        }
        // In UTF-8, 0xCC starts the combining accents U+0300 to U+033F.
        if key.contains(0xcc) {
            warnings.add(
                "a key has a combining accent; it differs from the same text with a composed letter",
                line: row.line)
        }
        return key
    }

    private func value() throws(TableError) -> ImportRecord.Value {
        if let counter, case .number(let mark) = types[counter] {
            let index = indexes[counter]
            return try .count(row[index], mark: row.isNumber(index) ? .point : mark, line: row.line)
        }
        var json: [UInt8] = []
        json.reserveCapacity(row.bytes.count + 24 * indexes.count)
        for position in indexes.indices {
            json += prefixes[position]
            guard types[position].append(row, at: indexes[position], to: &json) else {
                throw TableError(
                    "column '\(names[position])': \(row[indexes[position]].quoted) is not a \(types[position])",
                    line: row.line)
            }
        }
        json.append(UInt8(ascii: "}"))
        return .json(json)
    }

    private func profile() {
        for position in indexes.indices { profiles[position].add(row, at: indexes[position]) }
    }

    private func inferTypes(of table: Table, counter used: CounterColumns?) throws {
        let all = try table.rows(counter: used, warnings: Warnings())
        // Stop quietly at a bad row. The second pass reports it, or an earlier fault.
        while (try? all.read(into: &row)) == true {
            if !isSkipped { profile() }
        }
        try decideTypes()
    }

    private func decideTypes() throws(TableError) {
        let values = profiles.indices.filter { !keys.contains($0) }.map { profiles[$0] }
        let inference = TypeInference(options.types, profiles: values)
        for (position, name) in names.enumerated() {
            var verdict = TypeInference.Verdict()
            if keys.contains(position), declared[position] == nil {
                verdict.warning = TypeInference.apostropheWarning(
                    in: profiles[position], named: name)
            } else if counter == nil || counter == position {
                verdict = try inference.verdict(
                    on: profiles[position], named: name, declared: declared[position])
            }
            types[position] = verdict.type
            if let warning = verdict.warning { warnings.add("column '\(name)': \(warning)") }
        }
    }
}
