// SPDX-License-Identifier: Apache-2.0

/// The indexed values of one record, or of one element of its lists. Each value is a `Cell`, whose
/// shape classifies the JSON that it came from, for example as missing or null.
package struct IndexedRow: Sendable {
    package struct Field: Sendable {
        package let kind: IndexDefinition.Kind
        package let cell: Cell
        /// The elements, if the record has a list where the index expects a single value.
        package var members: [Cell] = []

        package init(_ cell: Cell, kind: IndexDefinition.Kind) {
            (self.cell, self.kind) = (cell, kind)
        }
    }

    private static let bytesPerWeight: Int = 64

    /// The paths of an element's fields begin at the element.
    package var fields: [FieldPath: Field] = [:]
    package var lists: [[String]: [IndexedRow]] = [:]
    /// The folded UTF-8 of each field that is searched.
    package var texts: [[UInt8]] = []
    let isRecord: Bool

    /// Creates the row of an element.
    package init() { isRecord = false }

    package init(key: String, site: String) {
        isRecord = true
        fields[.key] = Field(Cell(.text(key), .plain), kind: .text)
        fields[.site] = Field(Cell(.text(site), .plain), kind: .text)
    }

    /// The cost of one comparison: the size of the largest field, list or text, in 64-byte units.
    fileprivate var weight: Int {
        func size(_ cell: Cell) -> Int {
            guard case .text(let text) = cell.value else { return 1 }
            return 1 + text.utf8.count / Self.bytesPerWeight
        }
        var largest: Int = texts.reduce(0) { $0 + $1.count } / Self.bytesPerWeight
        for field in fields.values {
            largest = max(largest, field.members.reduce(size(field.cell)) { $0 + size($1) })
        }
        for elements in lists.values {
            largest = max(largest, elements.reduce(0) { $0 + $1.weight })
        }
        return largest
    }

    /// Every cell, with the path that an index definition gives it.
    var cells: [(path: FieldPath, cell: Cell)] {
        var all: [(path: FieldPath, cell: Cell)] = []
        for (path, field) in fields {
            for cell in [field.cell] + field.members { all.append((path, cell)) }
        }
        for (list, elements) in lists {
            for (path, cell) in elements.flatMap(\.cells) {
                all.append((FieldPath(list: list, names: path.names), cell))
            }
        }
        return all
    }
}

/// One of the counts in `FieldStatistics`.
struct ShapeCount: Hashable, Sendable {
    let path: FieldPath
    let shape: Cell.Shape
}

/// The rows of a key before and after a write. They are equal if no indexed field has changed.
package struct IndexChange: Sendable {
    let key: String
    /// The site is empty for a record that all sites share.
    let site: String
    let before: [IndexedRow]
    let after: [IndexedRow]
    let changedCounts: Set<ShapeCount>
    /// Relevance depends on the text of all records, not only on that of the matches.
    let changesRanks: Bool
    /// An upper bound on the cost of one comparison with these rows, as in `IndexedRow.weight`.
    package let weight: Int

    package init(key: String, site: String, before: [IndexedRow], after: [IndexedRow]) {
        (self.key, self.site, self.before, self.after) = (key, site, before, after)
        changesRanks = before.map(\.texts) != after.map(\.texts)
        weight = (before + after).reduce(0) { $0 + $1.weight }
        var differences: [ShapeCount: Int] = [:]
        for (rows, step) in [(before, -1), (after, 1)] {
            for row in rows {
                let counts: [ShapeCount] = row.cells.filter(\.cell.shape.isCounted).map {
                    ShapeCount(path: $0.path, shape: $0.cell.shape)
                }
                for count in Set(counts) { differences[count, default: 0] += step }
            }
        }
        changedCounts = Set(differences.filter { $0.value != 0 }.keys)
    }
}
