// SPDX-License-Identifier: Apache-2.0

import MeshTable

/// The first pass of an import. It checks and counts the file's rows before any is sent.
struct FileScan {
    private static let sampleCount: Int = 5

    private let limits: RecordLimits
    private let isForAllSites: Bool
    private let comparesValues: Bool

    /// The number of rows before `badRow`, or of all rows.
    private(set) var rowCount: Int = 0
    /// The first malformed row. The rows before it are still imported.
    private(set) var badRow: TableError?
    private(set) var samples: [ImportRecord] = []
    private(set) var keys: KeyCount = KeyCount()
    /// The counted rows, if they could all be kept.
    private(set) var cache: RecordCache? = RecordCache()

    init(limits: RecordLimits, isForAllSites: Bool, comparesValues: Bool) {
        (self.limits, self.isForAllSites) = (limits, isForAllSites)
        self.comparesValues = comparesValues
    }

    /// Throws if none of the file may be written: it exceeds a limit, or would mix sites.
    mutating func read(_ records: any RecordReader, progress: (_ rows: Int) -> Void) throws {
        while let record = try next(of: records) {
            try check(record)
            keys.add(
                record.site.map { $0.utf8 + [0] + record.key } ?? record.key,
                valueHash: comparesValues ? record.value.hashValue : 0)
            if cache?.append(record) == false { cache = nil }
            if samples.count < Self.sampleCount { samples.append(record) }
            rowCount += 1
            if rowCount.isMultiple(of: 1000) { progress(rowCount) }
        }
    }

    private mutating func next(of records: any RecordReader) throws -> ImportRecord? {
        do {
            guard let record = try records.next() else { return nil }
            guard isForAllSites, record.site == nil else { return record }
            badRow = TableError(
                "--site '*' needs the output of 'meshctl export' for a per-site namespace",
                line: record.line)
        } catch let error as TableError where !error.isLimit { badRow = error }
        return nil
    }

    private func check(_ record: ImportRecord) throws {
        if let violation = limits.violation(by: record.value) {
            throw TableError("key \(record.key[...].quoted): \(violation)", line: record.line)
        }
        if !isForAllSites, let site = record.site, let first = samples.first?.site, site != first {
            throw TableError(
                "this export has records of the sites \(first) and \(site); use --site '*' to restore each to its own site",
                line: record.line)
        }
    }
}
