// SPDX-License-Identifier: Apache-2.0

internal import MeshSQL
internal import MeshStore
internal import Synchronization

/// The periodic upkeep of a database, in transactions that are short enough for writes to wait.
final class Housekeeper: Sendable {
    private let records: SQLiteRecords
    private let files: DatabaseFiles
    private let authors = Mutex(AuthorSweep())
    private let schedule = Mutex(CheckpointSchedule())

    init(records: SQLiteRecords, files: DatabaseFiles) {
        (self.records, self.files) = (records, files)
    }

    /// Does one round. A task that fails does not hold up the others.
    ///
    /// An idle server, or one that is short of space, takes more steps and keeps no free pages.
    ///
    /// - Throws: The first failure, except a full disk, which has its own report.
    func run(isIdle: Bool) throws {
        let isScarce: Bool = SpaceReserve(files: files).isScarce
        let isThorough: Bool = isIdle || isScarce
        var hasVacuumed: Bool = false
        let steps = isThorough ? 32 : 4
        let results = [
            Result { try backfillDeletedRanges(steps: steps) },
            Result { try authors.withLock { try $0.advance(in: records, steps: steps) } },
            Result { hasVacuumed = try vacuum(SpaceReclaimer(isIdle: isThorough)) },
            Result { try checkpoint(isIdle: isIdle, isScarce: isScarce, hasVacuumed: hasVacuumed) },
        ]
        for case .failure(let error) in results where StoreError(translating: error) != .diskFull {
            throw error
        }
    }

    private func backfillDeletedRanges(steps: Int) throws {
        for _ in 0..<steps {
            let hasAdvanced = try records.housekeep { changes, db in
                guard var backfill = try DeletedRangeBackfill(db), !backfill.isFinished else {
                    return false
                }
                try backfill.advance(changes, db)
                return true
            }
            if !hasAdvanced { return }
        }
    }

    private func checkpoint(isIdle: Bool, isScarce: Bool, hasVacuumed: Bool) throws {
        let round = CheckpointSchedule.Round(
            isIdle: isIdle, isSpaceScarce: isScarce, hasVacuumed: hasVacuumed,
            frameCount: try records.walFrameCount(), logByteCount: files.walSize)
        if let due = schedule.withLock({ $0.next(after: round) }) {
            records.checkpointIfPossible(due)
        }
    }

    /// Returns whether it has released pages. The file shrinks at the next checkpoint.
    private func vacuum(_ reclaimer: SpaceReclaimer) throws -> Bool {
        for step in 0..<reclaimer.stepCount {
            let hasReleased = try records.housekeep { _, db in
                try reclaimer.release(in: db, diskSpace: files.freeSpace)
            }
            if !hasReleased { return step > 0 }
        }
        return true
    }
}
