// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Chooses which of the waiting jobs form the next transaction.
///
/// Jobs run in order of arrival, except that small writes overtake while bulk is waiting. That is
/// safe because no overtaken job has been answered, so the write could as well have arrived first.
/// Barriers and maintenance other than a trim never overtake. After `overtakesMax` transactions,
/// one starts at the front of the queue, so nothing starves.
struct WriterBacklog {
    struct Entry {
        let job: StoreJob
        /// This is nil unless the job is bulk.
        fileprivate let bulk: WriteSize?
        fileprivate var arrival: Int = 0

        fileprivate var isSmallWrite: Bool { bulk == nil && job.isApplicationWrite }

        var mayOvertake: Bool {
            switch job {
            case .ingest, .transfer: bulk == nil && !job.isBarrier
            default: isSmallWrite
            }
        }

        /// - Parameter rowsAtLeast: The job's work, if a transaction has found it to be costly.
        init(_ job: StoreJob, rowsAtLeast: Int = 0) {
            var size: WriteSize =
                switch job {
                case .write(let request, _): WriteSize(request)
                case .ingest(let messages, _): WriteSize(messages.lazy.flatMap(\.message.commits))
                default: .zero
                }
            size.rows = max(size.rows, rowsAtLeast)
            self.job = job
            bulk = size.isBulk ? size : nil
        }
    }

    /// With 5 ms syncs, a client that never pauses then leaves bulk a third to half of the time.
    static let overtakesMax: Int = 8
    /// Transactions stay short for this long after a small write, because another is likely.
    private static let contentionMilliseconds: UInt64 = 10_000
    /// A trim counts towards a transaction's bulk, but is not worth an extra sync to overtake.
    private static let trimSize: WriteSize = WriteSize(rows: Trim.rowsMax, bytes: 0)

    private var entries: [Entry] = []
    private var arrivals: Int = 0
    private var takenArrivals: [Int] = []
    private var overtakes: Int = 0
    private var tookSmallWrite: Bool = false
    private var hasNewSmallWrite: Bool = false
    private var lastSmallWrite: UInt64?
    private var takenBulkRows: Int = 0
    private var hasPostponedWork: Bool = false
    /// The rows of bulk that a contended transaction takes, at the pace of the last one measured.
    private(set) var contendedRows: Int = StoreLimits.contendedRows.upperBound

    var count: Int { entries.count }

    /// Whether applications have made small writes lately.
    var isContended: Bool { hasNewSmallWrite || lastSmallWrite != nil }

    /// Whether bulk should wait a moment for the client that has just been answered. A client that
    /// sends its writes one after another would otherwise get only one in between two batches.
    var anticipatesSmallWrite: Bool {
        tookSmallWrite && overtakes < Self.overtakesMax && hasBulk
            && !entries.contains(where: \.mayOvertake)
    }

    private var hasBulk: Bool { entries.contains { $0.bulk != nil } }

    mutating func noteSmallWrite() { hasNewSmallWrite = true }

    /// Call with the time that the work of the last transaction took.
    mutating func noteWorkTime(_ time: Duration) {
        guard takenBulkRows > StoreLimits.smallWrite.rows else { return }
        let share: Double = StoreLimits.contendedWorkTime / max(time, .microseconds(1))
        let bounds: ClosedRange<Int> = StoreLimits.contendedRows
        let rows = Int(Double(takenBulkRows) * share)
        contendedRows = min(max(rows, bounds.lowerBound), bounds.upperBound)
    }

    /// Whether the work that follows a transaction should let a waiting small write go first. It
    /// never gives way twice in a row.
    mutating func postponesDeferredWork() -> Bool {
        hasPostponedWork =
            !hasPostponedWork && isContended && entries.contains(where: \.mayOvertake)
        return hasPostponedWork
    }

    mutating func advance(toWallMilliseconds now: UInt64) {
        if exchange(&hasNewSmallWrite, with: false) { lastSmallWrite = now }
        // If the clock was set back, the difference wraps, which also ends the contention.
        if let last = lastSmallWrite, now &- last >= Self.contentionMilliseconds {
            lastSmallWrite = nil
        }
    }

    mutating func add(_ new: Entry) {
        var entry: Entry = new
        arrivals += 1
        entry.arrival = arrivals
        if entry.isSmallWrite { noteSmallWrite() }
        guard entry.job.isTrim else { return entries.append(entry) }
        // Every transaction asks for a trim until one has run.
        if entries.contains(where: \.job.isTrim) { return }
        guard isContended else { return entries.append(entry) }
        // Each batch that ran first would make the trim longer.
        let barrier: Int? = entries.lastIndex { $0.bulk == nil && !$0.isSmallWrite }
        entries.insert(entry, at: barrier.map { $0 + 1 } ?? 0)
    }

    /// Returns jobs to their places. At the front, those that had overtaken could starve the rest.
    ///
    /// - Parameter postponed: by position in the last transaction.
    mutating func putBack(_ postponed: [Int: Entry]) {
        for (position, var entry) in postponed {
            entry.arrival = takenArrivals[position]
            entries.append(entry)
        }
        entries.sort { $0.arrival < $1.arrival }
    }

    mutating func takeAll() -> [StoreJob] { exchange(&entries, with: []).map(\.job) }

    mutating func takeTransaction() -> [StoreJob] {
        let taken: [Entry] = takeEntries()
        takenArrivals = taken.map(\.arrival)
        tookSmallWrite = taken.contains(where: \.isSmallWrite)
        takenBulkRows = taken.reduce(0) { $0 + ($1.bulk?.rows ?? 0) }
        return taken.map(\.job)
    }

    private mutating func takeEntries() -> [Entry] {
        if hasBulk, overtakes < Self.overtakesMax {
            let small: [Entry] = takeSmall(atMost: StoreLimits.jobsPerTransaction)
            overtakes += 1
            if !small.isEmpty { return small }
        }
        overtakes = 0
        guard hasBulk else { return takeFront() }
        // Small writes have to wait for this transaction anyway, so they share its sync.
        let front: [Entry] = takeFront()
        return front + takeSmall(atMost: StoreLimits.jobsPerTransaction - front.count)
    }

    private mutating func takeFront() -> [Entry] {
        let limit: WriteSize = StoreLimits.bulkPerTransaction(
            isContended: isContended, contendedRows: contendedRows)
        var total: WriteSize = .zero
        let front: ArraySlice<Entry> = entries.prefix(StoreLimits.jobsPerTransaction)
            .prefix { entry in
                let size: WriteSize? = entry.job.isTrim ? Self.trimSize : entry.bulk
                return size.map { total.add($0, within: limit) } ?? true
            }
        let taken: [Entry] = Array(front)
        entries.removeFirst(taken.count)
        return taken
    }

    private mutating func takeSmall(atMost countMax: Int) -> [Entry] {
        var taken: [Entry] = []
        var areIngestsHeld: Bool = false
        for entry in exchange(&entries, with: []) {
            let isHeld: Bool = if case .ingest = entry.job { areIngestsHeld } else { false }
            if entry.mayOvertake, !isHeld, taken.count < countMax {
                taken.append(entry)
            } else {
                entries.append(entry)
                if entry.job.precedesLaterIngests { areIngestsHeld = true }
            }
        }
        return taken
    }
}

extension StoreJob {
    fileprivate var isTrim: Bool { if case .trim = self { true } else { false } }

    fileprivate var isApplicationWrite: Bool {
        if case .write(let request, _) = self { !request.scope.isBuiltIn } else { false }
    }

    /// Whether the job decides which commits the store accepts next.
    fileprivate var precedesLaterIngests: Bool {
        switch self {
        case .ingest, .quarantine, .revalidate: true
        case .write(let request, _): request.scope == Revocation.scope
        default: false
        }
    }
}
