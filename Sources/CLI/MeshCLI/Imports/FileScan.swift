// SPDX-License-Identifier: Apache-2.0

import MeshTable

/// The first pass of an import. It checks and counts the file's rows before any is sent.
struct FileScan {
    private static let sampleCount: Int = 5

    let limits: RecordLimits
    let isForAllSites: Bool

    private(set) var rowCount: Int = 0
    private(set) var samples: [ImportRecord] = []
    private(set) var fieldLoss: FieldLoss = FieldLoss()
    private(set) var keys: KeyCount = KeyCount()
    /// The counted rows, if they could all be kept.
    private(set) var cache: RecordCache? = RecordCache()

    /// Throws at the first row that cannot be written.
    mutating func read(_ source: ImportSource, progress: (_ rows: Int) -> Void) throws {
        let isTable: Bool = source.columnCount != nil
        while let record = try source.records.next() {
            try check(record, hasKnownNames: isTable && rowCount > 0)
            keys.add(
                record.site.map { $0.utf8 + [0] + record.key } ?? record.key,
                value: Self.comparable(record.value), line: record.line)
            if cache?.append(record) == false { cache = nil }
            if samples.count < Self.sampleCount { samples.append(record) }
            rowCount += 1
            fieldLoss.consider(record, number: rowCount)
            if rowCount.isMultiple(of: 1000) { progress(rowCount) }
        }
    }

    private static func comparable(_ value: ImportRecord.Value) -> [UInt8]? {
        if case .count(let count) = value { Array("\(count)".utf8) } else { value.body }
    }

    private func check(_ record: ImportRecord, hasKnownNames: Bool) throws {
        if isForAllSites, record.site == nil {
            throw TableError(
                "--site '*' needs the output of 'meshctl export' for a per-site namespace",
                line: record.line)
        }
        if let violation = limits.violation(by: record, hasKnownNames: hasKnownNames) {
            throw TableError("key \(record.key[...].quoted): \(violation)", line: record.line)
        }
        if !isForAllSites, let site = record.site, let first = samples.first?.site, site != first {
            throw TableError(
                "this export has records of the sites \(first) and \(site); use --site '*' to restore each to its own site",
                line: record.line)
        }
    }
}
