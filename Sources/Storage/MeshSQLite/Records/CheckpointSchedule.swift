// SPDX-License-Identifier: Apache-2.0

/// Decides when the write-ahead log is copied into the database, in rounds of about a second.
///
/// A checkpoint costs four syncs, so many transactions must share one. It cannot wait for ever,
/// because a flipped bit can be corrected in the database file but not in the log.
struct CheckpointSchedule {
    struct Round {
        /// Whether nothing was written since the previous round.
        let isIdle: Bool
        let isSpaceScarce: Bool
        let hasVacuumed: Bool
        let frameCount: Int
        let logByteCount: Int
    }

    private static let waitingRoundsMax: Int = 300
    private static let idleRoundsToRecycle: Int = 60
    private static let idleRoundsToTruncate: Int = 900
    /// A log with at least this many frames is checkpointed in the first idle round.
    private static let manyFrames: Int = 1000
    /// `WALCopier` keeps the log shorter, unless writes outpace it or a read is very long.
    private static let logBytesMax: Int = 20 << 20

    private var idleRounds: Int = 0
    private var waitingRounds: Int = 0
    private var isShrinkPending: Bool = false
    private var lastFrameCount: Int = 0

    /// Returns the checkpoint that is due, if any. A failed checkpoint remains due.
    mutating func next(after round: Round) -> WALCheckpoint? {
        // Recycling restarts the log in the same disk blocks, with one frame that changes nothing.
        let hasCommits: Bool = round.frameCount > 1
        let hasRestarted: Bool =
            round.frameCount < exchange(&lastFrameCount, with: round.frameCount)
        idleRounds = round.isIdle ? idleRounds + 1 : 0
        waitingRounds = hasCommits && !hasRestarted ? waitingRounds + 1 : 0
        isShrinkPending = round.logByteCount > 0 && (isShrinkPending || round.hasVacuumed)
        guard round.logByteCount > 0 else { return nil }
        if round.isSpaceScarce || idleRounds >= Self.idleRoundsToTruncate { return .truncate }
        if round.isIdle, isShrinkPending || round.logByteCount > Self.logBytesMax {
            return .truncate
        }
        if round.isIdle, round.frameCount >= Self.manyFrames { return .recycle }
        if hasCommits, idleRounds >= Self.idleRoundsToRecycle { return .recycle }
        return waitingRounds >= Self.waitingRoundsMax ? .recycle : nil
    }
}
