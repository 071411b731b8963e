// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Builds a consistent database from whatever can be verified in a corrupt one.
struct DatabaseRebuild {
    /// What the corrupt database held according to its own metadata.
    private struct Expectation {
        /// Live records by scope number; nil if the stored counts are lost or unreliable.
        var liveCounts: [Int64: Int]?
        var hasLogHeads = false
        /// The counts no longer include these, so they cannot show whether any was a lost write.
        var ownHoles: [LogName: SequenceSet] = [:]
    }

    private static let repairsPerTransaction = 1024

    let target: String
    let identity: DataDirectory.Identity
    let cipher: StorageCipher?
    let host: SQLiteHost
    /// Milliseconds since 1970.
    let now: UInt64

    func run(from image: DatabaseImage, after corruption: Corruption) throws -> (
        report: RecoveryReport, repairs: RuleCounts
    ) {
        let monitor = try ChecksumVFS.monitor(target)
        defer { withExtendedLifetime(monitor) {} }
        let (expected, corruptItems) = try write { try salvage(image, into: $0) }
        let repairs = try repair(corruptItems)
        return try write { db in
            let tables = try tables(db)
            try tables.dropSupersededWithoutCommit()
            try tables.resetDerivedState()
            var report = RecoveryReport(time: now, cause: corruption.cause)
            report.isExtentUnknown = corruption.hidesLoss || image.audit.isTruncated
            try measureLoss(db, against: expected, into: &report)
            var holes: [LogName: SequenceSet] = try tables.holes(of: identity.certificate.node)
            for (log, earlier) in expected.ownHoles {
                holes[log] = holes[log]?.subtracting(earlier)
            }
            report.setOwnHoles(holes)
            return (report, repairs)
        }
    }

    private func salvage(_ image: DatabaseImage, into db: Database) throws -> (
        Expectation, [CorruptItem]
    ) {
        let history = SchemaHistory.released
        try history.create(version: history.latest, in: db)
        let rows = try RowSalvage(
            from: image, into: db, root: identity.root, cipher: RowCipher(cipher))
        if let text = try Meta.get(db, "schema"),
            let version = Int(String(decoding: text, as: UTF8.self))
        {
            try history.check(version)
        }
        let tables = try tables(db)
        var expected = Expectation()
        if !rows.usedOlderPages { expected.liveCounts = try LiveCounts.allStored(db) }
        expected.hasLogHeads = try tables.restoreHeads() && !tables.logs().isEmpty
        try rows.copyHoles(from: image)
        expected.ownHoles = try tables.holes(of: identity.certificate.node)
        try tables.supersedeStaleVersions()
        let corruptItems = try tables.markForRefetch(corruptRecords: rows.corruptRecords)
        try tables.resetDerivedState()
        // The salvaged state of the serial number allocator may be stale, and would repeat numbers.
        try Meta.remove(db, "mark/" + SeriesAllocator.headerKey)
        return (expected, corruptItems)
    }

    /// Opens the new database as a `Store`, whose usual repairs restore Merkle proofs, re-sign this
    /// server's lost commits and reapply revocations. Opening it also refuses a database of another
    /// node or under another storage key.
    private func repair(_ corruptItems: [CorruptItem]) throws -> RuleCounts {
        let records = try SQLiteRecords(
            path: target, trust: makeTrust(), cipher: cipher, hasThread: host.hasThread)
        let store = try Store(
            records: records, localState: SQLiteLocalState(path: ":memory:"), identity: identity,
            lock: nil,
            cipher: cipher, random: host.random, wallMilliseconds: { [now] in now })
        defer { store.close() }
        // The headers of a log's first and last commit are stored twice. If either commit is lost,
        // `inspect` restores the commit from the second copy, even with `limit: 0`. Call `inspect`
        // both before and after the other repairs.
        _ = try records.inspect(after: .beginning, limit: 0)
        for batch in corruptItems.chunks(of: Self.repairsPerTransaction) {
            store.reader.quarantine(Set(batch))
            store.writer.waitUntilIdle()
        }
        _ = try records.inspect(after: .beginning, limit: 0)
        try store.writer.revocations.reapply()
        store.writer.waitUntilIdle()
        if let error = store.writer.failure { throw error }
        if store.reader.statistics.isDiskFull.load(ordering: .relaxed) { throw StoreError.diskFull }
        return store.reader.statistics.counts
    }

    /// Estimates how many records each scope has lost, from two numbers:
    /// - `missingLive` is the old database's count of live records minus the number salvaged.
    /// - `gapLength` counts the sequence numbers that have no record. This is only an upper bound
    ///   on the loss, because overwritten records are also deleted on purpose.
    private func measureLoss(
        _ db: Database, against expected: Expectation, into report: inout RecoveryReport
    ) throws {
        let tables = try tables(db)
        let scopes = Dictionary(grouping: try tables.logs(), by: \.key.scope)
        let expectedCounts: [Int64: Int] = expected.liveCounts ?? [:]
        let hasLostScope = expectedCounts.contains { $0.value > 0 && scopes[$0.key] == nil }
        if hasLostScope || scopes.isEmpty { report.isExtentUnknown = true }
        for (id, logs) in scopes.sorted(by: { $0.key < $1.key }) {
            let live = try LiveCounts.live(in: id, db)
            report.salvagedRecords += live
            let missingLive = expectedCounts[id].map { $0 - live }
            if missingLive == 0 { continue }
            var (gapLength, ownGaps) = (0, [RecoveryReport.LogGaps]())
            for (key, log) in logs {
                let gaps = try tables.gaps(in: key, named: log)
                gapLength += gaps.reduce(0) { $0 + $1.count }
                if log.author.node == identity.certificate.node, !gaps.isEmpty {
                    ownGaps.append(.init(life: log.author.generation.value, ranges: gaps))
                }
            }
            let gapsExplainLoss: Bool = (0...gapLength).contains(missingLive ?? 0)
            if !expected.hasLogHeads || !gapsExplainLoss { report.isExtentUnknown = true }
            // Without a gap, the count still shows when a whole log of the scope has vanished.
            let hasLoss: Bool = gapLength > 0 || (missingLive ?? 0) > 0
            guard hasLoss, let name = logs.first?.name.scope else { continue }
            report.add(
                .init(scope: "\(name)", missing: max(0, missingLive ?? gapLength), ownLogs: ownGaps)
            )
        }
    }

    private func makeTrust() -> TrustDirectory {
        TrustDirectory(root: identity.root, ownCertificate: identity.certificate)
    }

    private func tables(_ db: Database) throws -> SalvagedTables {
        try SalvagedTables(db, trust: makeTrust(), cipher: RowCipher(cipher))
    }

    /// Runs `body` in a transaction, and then empties the write-ahead log into the database file.
    /// Only the database file is renamed into place later.
    private func write<T>(_ body: (Database) throws -> T) throws -> T {
        try SQLiteRestore.open(target, body)
    }
}
