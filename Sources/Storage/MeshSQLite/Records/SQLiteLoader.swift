// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Loads a `ReadSet`, the data that a transaction step has requested.
///
/// SQLite runs in this process, so a loop of prepared statements needs no batching.
struct SQLiteFacts {
    private let snapshot: SQLiteSnapshot
    private let answers: IdempotencyTable
    private let rows: VerifiedRows
    private var db: Database { snapshot.db }

    /// The writer passes the caches that it keeps between transactions.
    init(
        _ snapshot: SQLiteSnapshot, answers: IdempotencyTable = IdempotencyTable(),
        rows: VerifiedRows = VerifiedRows()
    ) {
        (self.snapshot, self.answers, self.rows) = (snapshot, answers, rows)
    }

    func facts(_ needs: Needs) throws -> Facts {
        var facts = Facts()
        facts.revoked = try snapshot.trust.revokedLogs(db)
        try addKeys(needs, &facts)
        for name in needs.families where facts.families[name] == nil {
            facts.families[name] = try snapshot.family(name)
        }
        try addCommits(needs, &facts)
        for node in needs.certificates {
            facts.certificates[node] = try snapshot.trust.certificates(of: node, db)
        }
        for node in needs.logsOf { facts.logsOf[node] = try logs(of: node) }
        facts.emptyLogs = try needs.emptyLogs.filter { log in
            try snapshot.caches.key(db, log).map { try SQLiteLogs.isEmpty($0, db) } ?? false
        }
        for (log, range) in needs.undo { facts.undo[log] = try undone(by: log, range) }
        for name in needs.kept { facts.kept[name] = try kept(of: name) }
        if needs.undoShares { facts.undoShares = try undoShares() }
        for (share, count) in needs.oldest.sorted(by: { $0.key.number < $1.key.number }) {
            facts.oldest += try oldest(share, count)
        }
        if needs.unproven > 0 { facts.unproven = try unproven(needs.unproven) }
        for name in needs.idempotency {
            if let answer = try answers.answer(named: name, db) { facts.idempotency[name] = answer }
        }
        for name in needs.marks { facts.marks[name] = try snapshot.mark(name) }
        if needs.oldestAnswer { facts.oldestAnswer = try answers.oldestAnswer(db) }
        for name in needs.losers {
            let loser = try StoredLoser.read(name, snapshot.seal, db: db)
            if loser.isKnown { facts.losers[name] = loser.message?.presentOffsets ?? [] }
        }
        try snapshot.addInventories(needs, &facts)
        facts.damage = snapshot.damage
        return facts
    }

    private func addKeys(_ needs: Needs, _ facts: inout Facts) throws {
        facts.keys.reserveCapacity(needs.keys.count)
        let all = Array(needs.keys)
        for start in stride(from: 0, to: all.count, by: AbsenceQuery.keysAtOnce) {
            let names = all[start...].prefix(AbsenceQuery.keysAtOnce)
            if try AbsenceQuery(db: snapshot.db, caches: snapshot.caches).areAbsent(names) {
                for name in names { facts.keys[name] = [] }
            } else {
                try addVersions(of: names, &facts)
            }
        }
    }

    private func addVersions(of names: ArraySlice<KeyName>, _ facts: inout Facts) throws {
        for name in names {
            let versions: [HeldVersion] = try rows.versions(of: name, in: snapshot)
            facts.keys[name] = versions
            var last: NodeID?
            func add(_ node: NodeID) throws {
                if node != last { try addFamily(name.scope, node, facts: &facts) }
                last = node
            }
            for version in versions {
                try add(version.dot.author.node)
                for dot in version.record.context.dots { try add(dot.author.node) }
            }
        }
    }

    private func addFamily(_ scope: Scope, _ node: NodeID, facts: inout Facts) throws {
        let name = FamilyName(scope: scope, node: node)
        if facts.families[name] == nil { facts.families[name] = try snapshot.family(name) }
    }

    private func addCommits(_ needs: Needs, _ facts: inout Facts) throws {
        for (log, ranges) in needs.commits {
            facts.commits[log] = try commits(of: log, ranges, withRows: true)
        }
        for (log, ranges) in needs.proofs {
            facts.commits[log] = try commits(of: log, ranges, withRows: false)
        }
        for log in needs.lastCommits {
            facts.lastCommits[log] = try snapshot.verifier.lastCommit(of: log)
            facts.ends[log] = try snapshot.end(of: log).map { ($0.header, $0.signature) }
        }
        for (log, ranges) in needs.records {
            var all: [(held: HeldVersion, isLive: Bool)] = []
            let headers =
                (facts.commits[log] ?? []).map(\.header)
                + [facts.ends[log]?.header].compactMap(\.self)
            for range in Self.joined(ranges, headers) {
                all += try snapshot.verifier.records(of: log, in: range).map {
                    ($0.held, $0.isLive)
                }
            }
            facts.records[log] = all
        }
        for (log, places) in needs.gaps {
            facts.gaps[log] = try places.sorted().map { place in
                CommitGap(
                    before: try snapshot.verifier.nearest(to: place, of: log, isBefore: true),
                    after: try snapshot.verifier.nearest(to: place, of: log, isBefore: false))
            }
        }
    }

    /// Extends ranges to cover the commits that overlap them, and merges those that touch.
    private static func joined(
        _ ranges: [ClosedRange<UInt64>], _ commits: [CommitHeader]
    ) -> [ClosedRange<UInt64>] {
        let ranges = merged(ranges)
        let reaching = commits.map(\.range).filter { one in ranges.contains { $0.overlaps(one) } }
        return merged(ranges + reaching)
    }

    private static func merged(_ ranges: [ClosedRange<UInt64>]) -> [ClosedRange<UInt64>] {
        var all: [ClosedRange<UInt64>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = all.last, last.upperBound >= max(range.lowerBound, 1) - 1 {
                all[all.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                all.append(range)
            }
        }
        return all
    }

    private func commits(
        of log: LogName, _ ranges: [ClosedRange<UInt64>], withRows: Bool
    ) throws -> [HeldCommit] {
        guard let key = try snapshot.caches.key(db, log) else { return [] }
        var all: [UInt64: HeldCommit] = [:]
        // Each commit is read once, however many of its records are asked for.
        var covered: UInt64 = 0
        for range in Self.merged(ranges) where range.upperBound > covered {
            for commit in try snapshot.verifier.commits(of: log, key, overlapping: range)
            where all[commit.header.first] == nil {
                all[commit.header.first] =
                    withRows ? try snapshot.verifier.withRows(commit, key) : commit
                covered = max(covered, commit.header.last)
            }
        }
        return all.values.sorted { $0.header.first < $1.header.first }
    }

    func logs(of node: NodeID) throws -> [LogName: UInt64] {
        let rows = try db.rows(
            """
            SELECT scope.name, life, frontier FROM log
            JOIN author ON author.id = log.author JOIN scope ON scope.id = log.scope
            WHERE node = ? AND frontier > 0
            """, .fixed(node)
        ) { row in
            Scope(row.text(0)).map {
                (
                    LogName(scope: $0, author: Author(node: node, life: Life(row.bits(1)))),
                    row.sequence(2)
                )
            }
        }
        return Dictionary(rows.compactMap(\.self), uniquingKeysWith: max)
    }

    private func undone(by log: LogName, _ range: ClosedRange<UInt64>) throws -> [KeptVersion] {
        guard let key = try snapshot.caches.key(db, log) else { return [] }
        return try snapshot.verifier.records(
            """
            WHERE by_author = ? AND scope = ? AND by_sequence BETWEEN ? AND ? AND gone IS NOT NULL
            """, .int(key.author), .int(key.scope), .sequence(range.lowerBound),
            .sequence(range.upperBound)
        ).map { KeptVersion(scope: $0.log.scope, held: $0.held) }
    }

    private func kept(of name: FamilyName) throws -> [KeptVersion] {
        var all: [KeptVersion] = []
        for life in try snapshot.family(name).heads.all.keys.sorted() {
            let log = LogName(scope: name.scope, author: Author(node: name.node, life: life))
            guard let key = try snapshot.caches.key(db, log) else { continue }
            all += try snapshot.verifier.records(
                "WHERE scope = ? AND author = ? AND gone IS NOT NULL", .int(key.scope),
                .int(key.author)
            ).map { KeptVersion(scope: $0.log.scope, held: $0.held) }
        }
        return all
    }

    /// Scans the superseded records once. `SQLiteChanges` then keeps the cached totals current.
    private func undoShares() throws -> [UndoShare: UndoUsage] {
        if let known = snapshot.caches.undoShares { return known }
        var shares: [UndoShare: UndoUsage] = [:]
        try db.each(
            """
            SELECT undo, count(*), sum(length(bytes)) FROM record WHERE gone IS NOT NULL
            GROUP BY undo
            """, list: []
        ) { row in
            let share = UndoShare(number: row.int(0))
            shares[share, default: UndoUsage()].rows += Int(clamping: row.int(1))
            shares[share, default: UndoUsage()].bytes += Int(clamping: row.int(2))
            return true
        }
        snapshot.caches.undoShares = shares
        return shares
    }

    private func oldest(_ share: UndoShare, _ count: Int) throws -> [KeptPlace] {
        var all: [KeptPlace] = []
        try db.each(
            """
            SELECT \(RowVerifier.recordColumns) FROM record WHERE undo = ? AND gone IS NOT NULL
            ORDER BY gone LIMIT ?
            """, list: [.int(share.number), .int(Int64(count))]
        ) { row in
            if let one = try snapshot.verifier.record(row) {
                all.append(
                    KeptPlace(
                        log: one.log, sequence: one.held.dot.sequence, id: one.held.id,
                        share: share, byteCount: snapshot.seal.storedByteCount(one.bytes.count),
                        stamp: one.held.record.stamp))
            }
            return true
        }
        return all
    }

    /// Live records, other than counter cells, whose signed commit is corrupt or lost.
    private func unproven(_ limit: Int) throws -> [KeptVersion] {
        try snapshot.verifier.records(
            """
            WHERE gone IS NULL AND merge <> ? AND (scope, author, sequence) IN
                (SELECT scope, author, sequence FROM damage) LIMIT ?
            """, .int(Int64(MergeKind.counter.rawValue)), .int(Int64(limit))
        ).map { KeptVersion(scope: $0.log.scope, held: $0.held) }
    }
}
