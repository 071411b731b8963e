// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// Batches the lookups that readers make one at a time within a snapshot.
struct ReadAhead {
    private static let keysAtOnce = 64
    private static let recordsAtOnce: UInt64 = 128

    private let queries: RecordQueries
    private var expected: [KeyName] = []
    private var versions: [KeyName: [RecordRow]] = [:]
    private var haveSiblings: [KeyName: Bool] = [:]
    private var window: (span: Span, rows: [RecordRow])?

    init(_ queries: RecordQueries) { self.queries = queries }

    /// Takes the keys that a reader was just given, and will probably look up in this order.
    mutating func expect(_ keys: [KeyName]) { expected = keys }

    mutating func versions(of key: KeyName) throws -> [RecordRow] {
        if let cached = versions[key] { return cached }
        var batch: Set = [key]
        if let index = expected.firstIndex(of: key) {
            batch.formUnion(expected[index...].prefix(Self.keysAtOnce))
        }
        versions = try queries.versions(of: Array(batch)).get()
        return versions[key] ?? []
    }

    mutating func hasSiblings(_ key: KeyName) throws -> Bool {
        if let cached = haveSiblings[key] { return cached }
        haveSiblings = try queries.haveSiblings([key] + expected)
        return haveSiblings[key] ?? true
    }

    /// Reads further than asked once a reader walks along a log.
    mutating func records(of log: LogName, in range: ClosedRange<UInt64>) throws -> [RecordRow] {
        let cachedRange = window.flatMap { $0.span.log == log ? $0.span.range : nil }
        if cachedRange?.contains(range.lowerBound) != true
            || cachedRange?.contains(range.upperBound) != true
        {
            let ahead = cachedRange == nil ? 0 : range.lowerBound &+ Self.recordsAtOnce
            let span = Span(log: log, range: range.lowerBound...max(range.upperBound, ahead))
            window = (span, try queries.records(in: [span]).get()[log] ?? [])
        }
        return window?.rows.filter { range.contains($0.version.dot.sequence) } ?? []
    }
}
