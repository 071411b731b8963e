// SPDX-License-Identifier: Apache-2.0

internal import MeshMembership
internal import MeshProcess
internal import MeshStore

/// Measures the disk, scrubs the stored records, and frees memory after a busy period.
struct Housekeeper: Sendable {
    private static let interval: Duration = .seconds(10)
    /// At this rate, the scrub (a check for corruption) reads a gigabyte in an hour.
    private static let scrubBytesPerInterval: Int = 3_000_000
    /// Limits the scrub's CPU time, because it checks a signature for each commit. At this rate, a
    /// million commits of one record each take two days.
    private static let scrubTimePerInterval: Duration = .milliseconds(5)
    private static let pauseBetweenScrubs: Duration = .seconds(600)
    /// A save costs four disk syncs, so it is rare. A crash repeats the scrub since the last save.
    private static let cursorSaveInterval: Duration = .seconds(600)

    let store: StoreReader
    let directory: String
    let disk: DiskMonitor
    let activity: ActivityService
    let clock: any NodeClock

    /// Runs until the task is cancelled. A scrub resumes where the last process stopped.
    func run() async {
        var cursor: ScrubCursor = store.scrubber.savedCursor
        var saved: (cursor: ScrubCursor, at: Duration) = (cursor, clock.uptime)
        func saveCursor() {
            guard cursor != saved.cursor, store.suspension == nil else { return }
            store.scrubber.save(cursor)
            saved = (cursor, clock.uptime)
        }
        defer { saveCursor() }
        var scrubDue: Duration = clock.uptime
        var memory = MemoryRelease(transactions: store.transactionCount)
        while !Task.isCancelled {
            disk.report(space: ServerReport.Disk(at: directory))
            await activity.sample()
            try? await clock.sleep(for: Self.interval, tolerance: .seconds(2))
            if Task.isCancelled { return }
            if scrubDue <= clock.uptime, store.suspension == nil {
                let (next, isComplete) = scrub(from: cursor)
                cursor = next
                if isComplete { scrubDue = clock.uptime + Self.pauseBetweenScrubs }
            }
            if saved.at + Self.cursorSaveInterval <= clock.uptime { saveCursor() }
            switch memory.step(transactions: store.transactionCount) {
            case .dropPageCache: store.pages?.evictPages()
            case .returnToSystem: Allocator.trim()
            case nil: break
            }
        }
    }

    /// Verifies the next commits. The store fetches the corrupt ones again.
    private func scrub(from start: ScrubCursor) -> (cursor: ScrubCursor, isComplete: Bool) {
        var (cursor, bytes) = (start, 0)
        let deadline: Duration = clock.uptime + Self.scrubTimePerInterval
        while bytes < Self.scrubBytesPerInterval, clock.uptime < deadline, !Task.isCancelled {
            let step = store.attempt("scrub the records") {
                try store.scrubber.step(after: cursor, limit: 16)
            }
            guard let step else { break }
            cursor = step.next
            bytes += step.byteCount
            if cursor == .beginning { return (cursor, true) }
        }
        return (cursor, false)
    }
}

/// Drops the page cache in the first quiet interval after a busy period, and returns the freed
/// memory to the system in the next. Reads do not count as busy but also leave freed memory behind,
/// so the second step is repeated periodically while the server is quiet.
private struct MemoryRelease {
    enum Step { case dropPageCache, returnToSystem }

    private static let busyTransactions: Int = 16
    private static let intervalsBetweenReturns: Int = 6

    private var transactions: Int
    private var sinceRelease: Int = busyTransactions
    private var hasDroppedCache: Bool = false
    private var quietIntervals: Int = 0

    init(transactions: Int) { self.transactions = transactions }

    mutating func step(transactions total: Int) -> Step? {
        let recent: Int = total - exchange(&transactions, with: total)
        sinceRelease += recent
        if exchange(&hasDroppedCache, with: false) { return .returnToSystem }
        guard recent < Self.busyTransactions else { return nil }
        guard sinceRelease >= Self.busyTransactions else {
            quietIntervals = (quietIntervals + 1) % Self.intervalsBetweenReturns
            return quietIntervals == 0 ? .returnToSystem : nil
        }
        (sinceRelease, hasDroppedCache) = (0, true)
        return .dropPageCache
    }
}
