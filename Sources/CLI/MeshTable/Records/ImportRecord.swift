// SPDX-License-Identifier: Apache-2.0

import MeshCore

/// A row, ready to be written.
package struct ImportRecord: Equatable, Sendable {
    package enum Value: Hashable, Sendable {
        case json([UInt8])
        /// A value from `meshctl export`: the members of a batch write that carry it, as JSON.
        case exported([UInt8])
        /// The value that a counter is to have.
        case count(Int64)
    }

    package let line: Int
    package let key: [UInt8]
    package let value: Value
    /// The site that an exported record came from.
    package var site: String?

    package init(line: Int, key: [UInt8], value: Value) throws(TableError) {
        do throws(KeyError) { _ = try RecordKey(validating: key) } catch {
            throw TableError("\(key[...].quoted): \(error)", line: line)
        }
        self.line = line
        self.key = key
        self.value = value
    }
}

package protocol RecordReader: AnyObject {
    func next() throws -> ImportRecord?
}

/// The records of a table or a JSON input.
package protocol InputRecords: RecordReader {
    /// The number of rows so far that `RecordOptions.skipsEmpty` has left out.
    var skippedCount: Int { get }
}

package struct RecordOptions {
    /// The columns whose values, joined with `/`, form the key.
    package var key: [String]
    /// The columns that extend the key in the rows where they are not empty.
    package var optionalKey: [String] = []
    /// A row is skipped if one of these columns is empty.
    package var skipsEmpty: [String] = []
    /// Whether to accept a key that looks as if a spreadsheet had rounded it.
    package var allowsRoundedKeys: Bool = false
    package var types = TypeOptions()
    package var lowercasesNames = false
    /// Whether rows are counter values instead of objects.
    package var isCounter = false
    package var counterColumn: String?
    /// Returns the seconds until an exported record's `expires`, or nil if it cannot be parsed.
    package var secondsUntil: @Sendable (String) -> Int? = { _ in nil }

    package init(key: [String]) { self.key = key }

    /// The position of the counter's value: the named column, `value`, or the only one left.
    func counterPosition(in names: [String], line: Int) throws(TableError) -> Int {
        let keys = (key + optionalKey).map { Header.position(of: $0, in: names) }
        let others = names.indices.filter { !keys.contains($0) }
        if let named = Header.position(of: counterColumn ?? "value", in: names) { return named }
        if counterColumn == nil, others.count == 1 { return others[0] }
        throw TableError(
            "name the column with the counter's value in --value; the columns are \(Header.list(names))",
            line: line)
    }
}

extension ImportRecord.Value {
    static func count(_ cell: Bytes, mark: DecimalMark, line: Int) throws(TableError) -> Self {
        let number: Int64? = NumberText(cell.trimmed, mark: mark)?.integer
        guard let value = number, value.magnitude <= StrictJSON.integerMax else {
            throw TableError(
                "a counter needs a whole number of at most 53 bits, not \(cell.quoted)", line: line)
        }
        return .count(value)
    }
}
