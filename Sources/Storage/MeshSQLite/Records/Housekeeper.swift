// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// The periodic upkeep of a database, in transactions that are short enough for writes to wait.
final class Housekeeper: Sendable {
    private let records: SQLiteRecords
    private let files: DatabaseFiles
    private let authors = Mutex(AuthorSweep())

    init(records: SQLiteRecords, files: DatabaseFiles) {
        (self.records, self.files) = (records, files)
    }

    /// Does one round. A task that fails does not hold up the others.
    ///
    /// - Parameter isThorough: Whether to take more steps and to keep no free pages in reserve.
    /// - Throws: The first failure, except a full disk, which has its own report.
    func run(isThorough: Bool) throws {
        let steps = isThorough ? 32 : 4
        let results = [
            Result { try backfillTombstoneRuns(steps: steps) },
            Result { try authors.withLock { try $0.advance(in: records, steps: steps) } },
            Result { try vacuum(SpaceReclaimer(isIdle: isThorough)) },
        ]
        for case .failure(let error) in results where StoreError(translating: error) != .diskFull {
            throw error
        }
    }

    private func backfillTombstoneRuns(steps: Int) throws {
        for _ in 0..<steps {
            let hasAdvanced = try records.housekeep { changes, db in
                guard var backfill = try TombstoneBackfill(db), !backfill.isFinished else {
                    return false
                }
                try backfill.advance(changes, db)
                return true
            }
            if !hasAdvanced { return }
        }
    }

    /// The file shrinks at the next checkpoint.
    private func vacuum(_ reclaimer: SpaceReclaimer) throws {
        for _ in 0..<reclaimer.stepCount {
            let hasReleased = try records.housekeep { _, db in
                try reclaimer.release(in: db, diskSpace: files.freeSpace)
            }
            if !hasReleased { return }
        }
    }
}
