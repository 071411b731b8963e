// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// The ranges of neighbours' counter logs in which this node may have missed superseded records.
///
/// A client that fails over can have one increment applied by two servers (*neighbours*). Each
/// version of a counter record lists only recent increments, so finding all duplicates requires all
/// versions. Only the log's author reliably sends superseded versions. A relay may lack them, the
/// centre never sends them, and anti-entropy covers only live records.
package struct HistoryGaps: Equatable, Sendable {
    package static let metadataKey: String = "history-gaps"
    static let logsMax: Int = 256

    private struct Gap: Equatable {
        let log: LogName
        var after: UInt64
        var through: UInt64
    }

    /// The oldest comes first.
    private var gaps: [Gap] = []

    package init() {}

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        for _ in 0..<(try reader.count("gaps", limit: Self.logsMax)) {
            let log = LogName(scope: try reader.scope(), author: try reader.author())
            let after: UInt64 = try reader.sequence(orZero: true)
            let gap = Gap(log: log, after: after, through: try reader.sequence())
            guard gap.after < gap.through else { throw .invalid("gap") }
            gaps.append(gap)
        }
        try reader.finish()
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.count(gaps.count)
        for gap in gaps {
            writer.scope(gap.log.scope)
            writer.author(gap.log.author)
            writer.u64(gap.after)
            writer.u64(gap.through)
        }
        return writer.bytes
    }

    /// For each log, the sequence numbers that its author has to send again.
    package var ranges: [LogName: ClosedRange<UInt64>] {
        Dictionary(gaps.map { ($0.log, ($0.after + 1)...$0.through) }) { first, _ in first }
    }

    /// Adds a range that may be incomplete. A log has one gap, which grows to cover all its ranges.
    ///
    /// - Returns: Whether the oldest gap was given up to make room.
    mutating func open(_ log: LogName, after: UInt64, through: UInt64) -> Bool {
        if let index = gaps.firstIndex(where: { $0.log == log }) {
            gaps[index].after = min(gaps[index].after, after)
            gaps[index].through = max(gaps[index].through, through)
            return false
        }
        gaps.append(Gap(log: log, after: after, through: through))
        guard gaps.count > Self.logsMax else { return false }
        gaps.removeFirst()
        return true
    }

    /// Shrinks a gap by the consecutive commits that its author has sent, if they cover its start.
    ///
    /// - Returns: The sequence numbers that were removed.
    mutating func close(with run: CommitsMessage) -> ClosedRange<UInt64>? {
        guard let index = gaps.firstIndex(where: { $0.log == run.log }) else { return nil }
        let gap: Gap = gaps[index]
        guard run.after <= gap.after, run.through > gap.after else { return nil }
        gaps[index].after = run.through
        if run.through >= gap.through { gaps.remove(at: index) }
        return (gap.after + 1)...min(run.through, gap.through)
    }
}
