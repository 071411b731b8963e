// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshHealth
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// The history of a scope's size on this server. The store counts live records exactly, and a
/// sample of them gives their mean size, so nothing is scanned.
struct ScopeGrowth: Codable, Sendable {
    /// What most of its records are.
    private enum Content: String, Codable { case values, deletions, expiries }

    private static let sampleSize: UInt64 = 32
    private static let logsSampled: Int = 256
    /// What SQLite adds to a record's row and index entries, and to a commit's row.
    private static let recordOverhead: Int = 100
    private static let commitOverhead: Int = 130
    private static let pageBytes: Int = 4096

    private var counts: GrowthSeries = GrowthSeries()
    private var firstDay: Int = 0
    private var sampledOn: Int = 0
    private var countWhenSampled: Int = 0
    private(set) var bytesPerRecord: Int = 0
    private var content: Content = .values

    var bytesPerDay: Double? { counts.perDay.map { $0 * Double(bytesPerRecord) } }

    /// Nil unless it grows by records that retention can remove, which current values are not.
    func source(under document: PolicyDocument, on day: Int) -> DiskForecast.Source? {
        let merge: MergeKind = document.policy.merge
        guard let bytesPerDay, bytesPerDay > 0,
            merge == .log || merge == .counter || content != .values
        else { return nil }
        let period: RetentionPeriod? =
            content == .expiries ? document.retention.listingPeriod : document.retention.period
        return DiskForecast.Source(
            namespace: document.namespace, bytesPerDay: bytesPerDay, age: day - firstDay,
            period: period?.duration)
    }

    mutating func add(count: Int, on day: Int) {
        // The day on which the rate becomes known agrees with earlier samples, unlike the first.
        if counts.perDay == nil { firstDay = max(0, day - GrowthSeries.daysNeeded) }
        counts.add(UInt64(clamping: count), on: day)
    }

    func needsSample(count: Int, on day: Int) -> Bool {
        abs(day - sampledOn) >= 7 || count / 2 >= countWhenSampled || count < countWhenSampled / 2
    }

    mutating func adoptSample(of other: ScopeGrowth) {
        sampledOn = other.sampledOn
        countWhenSampled = other.countWhenSampled
        bytesPerRecord = other.bytesPerRecord
        content = other.content
    }

    /// Reads live records at even distances in the newest logs.
    mutating func sample(_ scope: Scope, in snapshot: any RecordSnapshot, on day: Int) throws {
        let logs = try snapshot.heads(in: scope, limit: Self.logsSampled)
        let lengths: [UInt64] = logs.map { min($0.head.frontier, 1 << 40) }
        let step: UInt64 = lengths.reduce(0, +) / Self.sampleSize + 1
        var records: [Record] = []
        var bytes: Int = 0
        var offset: UInt64 = 0
        for (entry, length) in zip(logs, lengths) {
            while offset < length,
                let found = try snapshot.liveRecords(of: entry.log, after: offset, limit: 1).first
            {
                records.append(found.version.record)
                bytes += try Self.size(of: found.version, in: entry.log, snapshot)
                offset = max(offset + step, min(found.version.dot.sequence, length))
            }
            offset -= min(offset, length)
        }
        sampledOn = day
        countWhenSampled = try snapshot.liveCount(in: scope)
        bytesPerRecord = bytes / max(1, records.count)
        let tombstones: [Record] = records.filter { $0.kind == .delete }
        let areExpiries: Bool = tombstones.count(where: \.isExpiry) * 2 > tombstones.count
        content =
            tombstones.count * 2 <= records.count ? .values : areExpiries ? .expiries : .deletions
    }

    /// The size of a record on disk, with its share of its commit.
    private static func size(
        of version: RecordVersion, in log: LogName, _ snapshot: any RecordSnapshot
    ) throws -> Int {
        let record: Record = version.record
        let row: Int = record.encoded.count + 2 * record.key.utf8.count + recordOverhead
        // A row that fits in a page is never split, so one of 2.1 kB takes the whole page.
        let own: Int = row < pageBytes ? pageBytes / (pageBytes / row) : row
        guard let commit = try snapshot.commit(of: log, containing: version.dot.sequence) else {
            return own
        }
        let shared: Int = commit.header.encoded.count + commit.proof.encoded.count + commitOverhead
        return own + shared / max(1, commit.proof.presentCount)
    }
}
