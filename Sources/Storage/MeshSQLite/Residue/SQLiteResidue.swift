// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
internal import MeshStore

/// Removes deleted rows' bytes from the database, its write-ahead log and its quarantined copies.
///
/// SQLite's `secure_delete` zeroes deleted cells and free pages. Stale copies can remain in the
/// unused space (gaps) of B-tree pages, and in old page images in the log.
struct SQLiteResidue: ResidueRemoval {
    /// A step reads up to 8 MiB without a lock, and rewrites up to 512 KiB with writes paused.
    private static let (pagesScanned, pagesRewritten) = (2048, 128)
    /// How long a step pauses writes to let readers of older snapshots finish.
    private static let readerTimeoutMilliseconds: Int32 = 100

    let records: SQLiteRecords
    let files: DatabaseFiles

    func removeResidue(_ step: ResidueStep) throws -> ResidueStep? {
        do {
            switch step {
            case .start:
                return try whileCheckpointed { sweep, _ in .pages(through: try sweep.pageCount()) }
            case .pages(let last): return try sweep(through: last)
            case .log, .finished:
                try files.removeQuarantine()
                try records.checkpoint(
                    .truncate, timeoutMilliseconds: Self.readerTimeoutMilliseconds)
                return .finished
            }
        } catch let error as StoreError where error.isBusy {
            return nil
        }
    }

    /// Sweeps from the last page to the first, because a vacuum moves pages towards the start with
    /// their gaps. If a page is clean in the file, so are its newer copies in the log, because they
    /// descend from it.
    private func sweep(through last: Int) throws -> ResidueStep {
        var (suspects, number) = ([Int](), last)
        try records.withReader { db in
            let sweep = try PageSweep(db)
            while number > max(1, last - Self.pagesScanned), suspects.count < Self.pagesRewritten {
                if try sweep.isSuspect(number) { suspects.append(number) }
                number -= 1
            }
        }
        let next: ResidueStep = number > 1 ? .pages(through: number) : .log
        if suspects.isEmpty { return next }
        return try whileCheckpointed { sweep, monitor in
            try sweep.clear(suspects.reversed(), monitor: monitor)
            return next
        }
    }

    private func whileCheckpointed(
        _ body: (PageSweep, PageMonitor) throws -> ResidueStep
    ) throws -> ResidueStep {
        try records.withWriter { db, monitor in
            try WALCheckpoint.copy.run(on: db, timeoutMilliseconds: Self.readerTimeoutMilliseconds)
            // The writer's cached pages would carry their old gaps back into the log.
            defer { db.releaseMemory() }
            return try body(PageSweep(db), monitor)
        }
    }
}
