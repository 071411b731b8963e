// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Collects scanned records for `PageCandidates`. It leaves out those that certainly sort outside
/// the page, so that only a few reach SQL.
struct ScanBatch {
    struct Row {
        let scope: Scope
        let order: SortKey
        /// In an append-only namespace, a key can have several records. Each gets a row.
        let entry: Int
        let writtenMs: Int64
        /// Nil unless the query reads fields.
        let fields: ExtractedFields?
    }

    private let plan: ScanPlan
    private let matcher: RowMatcher
    /// The row after the page, once there is one.
    private var end: SortKey?

    private(set) var rows: [Row] = []
    /// The fields of the records that were left out, which warnings still cover.
    private(set) var omittedFields: [ExtractedFields] = []
    private(set) var omittedCount: Int = 0
    /// The number of keys that had a value.
    private(set) var keyCount: Int = 0
    /// The number of log entries that have the key of an earlier one.
    private(set) var duplicateCount: Int = 0
    /// Every record's time, if the query lists the newest first.
    private(set) var writes: [NewestKeys.Entry] = []
    private let collectsWrites: Bool

    init(_ plan: ScanPlan, end: SortKey?) {
        self.plan = plan
        self.end = end
        matcher = RowMatcher(collate: Collator(locale: plan.tables.definition.locale).compare)
        collectsWrites = plan.isNewestFirst
    }

    mutating func add(_ rows: KeyRows, in scope: Scope) throws {
        guard rows.isPlain else { return try add(rows.state(), in: scope) }
        let record: EncodedRecord = rows.first.record
        guard record.kind == .put else { return }
        keyCount += 1
        if plan.readsFields || !plan.search.isEmpty {
            try add(Record(decoding: record.bytes), entry: 0, in: scope)
        } else if plan.orders.isEmpty, !plan.isFiltered, let end, record.compareKey(to: end.key) > 0
        {
            omittedCount += 1
        } else {
            add(key: record.key, record.stamp, fields: nil, entry: 0, in: scope)
        }
    }

    mutating func add(_ state: KeyState, in scope: Scope) throws {
        if state.value != nil { keyCount += 1 }
        for (entry, version) in state.listed.enumerated() {
            try add(version.record, entry: entry, in: scope)
        }
    }

    /// Removes and returns the rows that sort first.
    mutating func takeBest(_ count: Int) -> [Row] {
        guard rows.count > count, mayOmit else { return exchange(&rows, with: []) }
        let sorted: [Int] = rows.indices.sorted { precedes(rows[$0].order, rows[$1].order) }
        let best: [Row] = sorted.prefix(count).map { rows[$0] }
        rows = sorted.dropFirst(count).map { rows[$0] }
        return best
    }

    /// Leaves out the rows beyond a new end of the page.
    mutating func narrow(to end: SortKey?) {
        self.end = end
        for row in exchange(&rows, with: []) { add(row) }
    }

    /// Only SQL can count the matches of a filter.
    private var mayOmit: Bool { !(plan.wantsTotal && plan.isFiltered) }

    private mutating func add(_ record: Record, entry: Int, in scope: Scope) throws {
        guard try plan.search.matches(key: record.key, body: record.body) else { return }
        if entry > 0 { duplicateCount += 1 }
        let fields: ExtractedFields? =
            plan.readsFields ? plan.tables.extractor.extract(record) : nil
        add(key: record.key.utf8, record.stamp, fields: fields, entry: entry, in: scope)
    }

    private mutating func add(
        key: [UInt8], _ stamp: HybridTime, fields: ExtractedFields?, entry: Int, in scope: Scope
    ) {
        let writtenMs = Int64(stamp.milliseconds)
        if collectsWrites { writes.append(.init(writtenMs: writtenMs, key: key, scope: scope)) }
        let values: [Scalar] = plan.orders.map { order in
            switch order.source {
            case .key: .text(String(decoding: key, as: UTF8.self))
            case .site: .text(scope.siteName ?? "")
            case .writeTime: .integer(writtenMs)
            case .field(let number): fields?.fields[number].value ?? .null
            }
        }
        let order = SortKey(values: values, key: key)
        add(Row(scope: scope, order: order, entry: entry, writtenMs: writtenMs, fields: fields))
    }

    private mutating func add(_ row: Row) {
        guard mayOmit, isOutsidePage(row.order) else { return rows.append(row) }
        omittedCount += 1
        if let fields = row.fields { omittedFields.append(fields) }
    }

    private func isOutsidePage(_ row: SortKey) -> Bool {
        if let end, precedes(end, row) { return true }
        return plan.start.map { precedes(row, $0) } ?? false
    }

    /// Returns false if only SQL can tell.
    private func precedes(_ one: SortKey, _ other: SortKey) -> Bool {
        for (index, order) in plan.orders.enumerated() {
            let isBytewise: Bool = if case .field = order.source { false } else { true }
            guard
                let sign = matcher.compare(
                    one.values[index], other.values[index], isBytewise: isBytewise)
            else { return false }
            if sign != 0 { return (sign < 0) != order.descends }
        }
        return one.key.lexicographicallyPrecedes(other.key)
    }
}
