// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// Reads the logs of a scope in short snapshots, so that neither memory nor the WAL grows with it.
struct ScopeScan {
    /// A row is corrupt. Repeat the scan once the store has fetched it again from a peer.
    struct Incomplete: Error {}

    struct Page {
        let range: ClosedRange<UInt64>
        let rows: [StoredRow]
        /// Whether the range has commits without records, which can be deleted. A log's first
        /// commit does not count, because peers accept no log without it.
        let hasEmptyCommits: Bool
    }

    private static let rowsPerPage = 256
    /// Sizes are unknown until rows are read, so small reads let a page of large values end early.
    private static let rowsPerRead = 32

    private let store: StoreReader
    private let pause: () throws -> Void
    /// The stored logs, in order. `head.frontier` is a log's last known sequence number.
    private(set) var logs: [(log: LogName, head: LogHead)] = []
    /// Where finished logs end, even deleted ones. Authors declare this in special *summary* logs.
    let endsOfOldLogs: [Author: UInt64]
    private(set) var generations = ScopeGenerations()

    /// - Parameter pause: Called before each page. It may wait, or throw to end the scan.
    init(_ scope: Scope, in store: StoreReader, pause: @escaping () throws -> Void) throws {
        (self.store, self.pause) = (store, pause)
        let (endsOfOldLogs, logsByNode) = try store.read { snapshot in
            let endsOfOldLogs = try snapshot.summarisedLogs(in: scope)
            let nodes = Set(try snapshot.heads(in: scope, limit: .max).map(\.log.author.node))
                .union(endsOfOldLogs.keys.lazy.map(\.node))
            var reads = ReadSet()
            reads.logsByNode = Set(nodes.map { NodeLogsID(scope: scope, node: $0) })
            return (endsOfOldLogs, try snapshot.fetch(reads).logsByNode)
        }
        self.endsOfOldLogs = endsOfOldLogs
        for (name, nodeLogs) in logsByNode {
            generations[node: name.node] = nodeLogs.generations
            for (generation, head) in nodeLogs.heads.all
            where !generation.isSummary && head.frontier > 0 {
                let author = Author(node: name.node, generation: generation)
                logs.append((LogName(scope: scope, author: author), head))
            }
        }
        logs.sort { $0.log < $1.log }
    }

    /// The last known sequence number of each log, stored or deleted.
    var ends: [Author: UInt64] {
        endsOfOldLogs.merging(logs.map { ($0.log.author, $0.head.frontier) }, uniquingKeysWith: max)
    }

    /// The records that were written, as far as this server knows.
    var writtenDots: DotSet { DotSet(through: ends) }

    /// The size of `writtenDots`.
    var writtenCount: UInt64 {
        UInt64(clamping: ends.values.reduce(UInt128(0)) { $0 + UInt128($1) })
    }

    /// The members of a set that have a row, live or not.
    func stored(among set: DotSet) throws -> DotSet {
        var storedDots = DotSet()
        for (log, head) in logs {
            try read(log, through: min(set.logs[log.author]?.last ?? 0, head.frontier)) { page in
                for row in page.rows where set.contains(row.version.dot) {
                    storedDots.append(row.version.dot)
                }
                return true
            }
        }
        return storedDots
    }

    /// Passes the rows of a log up to `end` to `body`, until it returns false.
    ///
    /// - Returns: Whether `body` took all of them.
    @discardableResult
    func read(_ log: LogName, through end: UInt64, _ body: (Page) throws -> Bool) throws -> Bool {
        var readThrough: UInt64 = 0
        while readThrough < end {
            try pause()
            let page = try store.read { snapshot in
                let page = try Self.page(of: log, in: (readThrough + 1)...end, snapshot)
                return snapshot.corruptItems.isEmpty ? page : nil
            }
            guard let page else { throw Incomplete() }
            guard try body(page) else { return false }
            readThrough = page.range.upperBound
        }
        return true
    }

    private static func page(
        of log: LogName, in rest: ClosedRange<UInt64>, _ snapshot: any RecordSnapshot
    ) throws -> Page {
        let commitPage = try snapshot.commits(
            of: log, after: rest.lowerBound - 1, limit: rowsPerPage)
        var rows: [StoredRow] = []
        var (readThrough, bytes): (UInt64, Int) = (rest.lowerBound - 1, 0)
        func load(through sequence: UInt64) throws {
            let end: UInt64 = min(max(sequence, rest.lowerBound), rest.upperBound)
            guard end > readThrough else { return }
            let more: [StoredRow] = try snapshot.rows(of: log, in: (readThrough + 1)...end)
            bytes += more.reduce(0) { $0 + $1.bytes.count }
            rows += more
            readThrough = end
        }
        var pageEnd: UInt64 = commitPage.next ?? .max  // `next` is nil if no more commits follow.
        var (unreadRows, hasEmptyCommits) = (0, false)
        for commit in commitPage.commits where commit.header.first <= rest.upperBound {
            unreadRows += commit.proof.presentCount
            if commit.proof.isEmpty, commit.header.first > 1 { hasEmptyCommits = true }
            guard unreadRows >= rowsPerRead else { continue }
            try load(through: commit.header.last)
            unreadRows = 0
            guard rows.count >= rowsPerPage || bytes >= StoreLimits.pageBytes else { continue }
            pageEnd = commit.header.last
            break
        }
        try load(through: pageEnd)
        return Page(
            range: rest.lowerBound...readThrough, rows: rows, hasEmptyCommits: hasEmptyCommits)
    }
}
