// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Archives the live records that a revocation is about to remove, a few at a time.
struct DiscardScan {
    private static let windowSize: UInt64 = 256

    private var remaining: [(log: LogName, range: ClosedRange<UInt64>)]

    init(_ ranges: [(log: LogName, range: ClosedRange<UInt64>)]) {
        remaining = ranges.filter { !$0.log.scope.isBuiltIn }
    }

    /// The data that the next call of `resume` needs; nil when the scan is finished.
    var reads: ReadSet? {
        guard let (log, range) = remaining.last else { return nil }
        var reads = ReadSet()
        reads.metadata = [DiscardArchive.metadataKey]
        reads.records[log] = [Self.window(of: range)]
        let end: UInt64 = Self.window(of: range).upperBound
        if end < range.upperBound { reads.commitGaps[log] = [end, end + 1] }
        return reads
    }

    mutating func resume(_ context: RuleContext, in work: inout Workspace) {
        guard let (log, range) = remaining.popLast() else { return }
        let window: ClosedRange<UInt64> = Self.window(of: range)
        let live: [RecordVersion] = work.liveRecords(of: log, in: window)
        DiscardArchive.add(live, of: log.scope, context: context, in: &work)
        // A log can be sparse, so skip to the next stored commit, which `reads` has asked for.
        let end: UInt64 = window.upperBound
        guard end < range.upperBound else { return }
        let next: UInt64? = (work.commitGaps[log] ?? []).flatMap { [$0.before, $0.after] }
            .compactMap(\.self).filter { $0.last > end }.map { max($0.first, end + 1) }.min()
        if let next, next <= range.upperBound { remaining.append((log, next...range.upperBound)) }
    }

    private static func window(of range: ClosedRange<UInt64>) -> ClosedRange<UInt64> {
        range.lowerBound...range.lowerBound
            + min(windowSize - 1, range.upperBound - range.lowerBound)
    }
}
