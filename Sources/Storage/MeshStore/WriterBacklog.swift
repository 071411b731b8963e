// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Chooses which of the waiting jobs form the next transaction.
///
/// Jobs run in order of arrival, except that small writes overtake while bulk is waiting. That is
/// safe because no overtaken job has been answered, so the write could as well have arrived first.
/// Maintenance never overtakes, and can therefore serve as a barrier. At least every second
/// transaction starts at the front of the queue, so nothing starves.
struct WriterBacklog {
    struct Entry {
        let job: StoreJob
        /// This is nil unless the job is bulk.
        fileprivate let bulk: WriteSize?

        init(_ job: StoreJob) {
            let size: WriteSize =
                switch job {
                case .write(let request, _): WriteSize(request)
                case .ingest(let messages, _): WriteSize(messages.lazy.flatMap(\.message.commits))
                default: .zero
                }
            self.job = job
            bulk = size.isBulk ? size : nil
        }
    }

    /// Transactions stay short for this long after a small write, because another is likely.
    private static let contentionMilliseconds: UInt64 = 10_000
    /// A trim counts towards a transaction's bulk, but is not worth an extra sync to overtake.
    private static let trimSize: WriteSize = WriteSize(rows: Trim.rowsMax, bytes: 0)

    private var entries: [Entry] = []
    private var hasOvertaken: Bool = false
    private var hasNewSmallWrite: Bool = false
    private var lastSmallWrite: UInt64?

    var count: Int { entries.count }

    /// Whether applications have made small writes lately.
    var isContended: Bool { hasNewSmallWrite || lastSmallWrite != nil }

    mutating func noteSmallWrite() { hasNewSmallWrite = true }

    mutating func advance(toWallMilliseconds now: UInt64) {
        if exchange(&hasNewSmallWrite, with: false) { lastSmallWrite = now }
        // If the clock was set back, the difference wraps, which also ends the contention.
        if let last = lastSmallWrite, now &- last >= Self.contentionMilliseconds {
            lastSmallWrite = nil
        }
    }

    mutating func add(_ entry: Entry) {
        if entry.bulk == nil, entry.job.isApplicationWrite { noteSmallWrite() }
        // Every transaction asks for a trim until one has run.
        if entry.job.isTrim, entries.contains(where: \.job.isTrim) { return }
        entries.append(entry)
    }

    mutating func takeAll() -> [StoreJob] { exchange(&entries, with: []).map(\.job) }

    mutating func takeTransaction() -> [StoreJob] {
        let mayOvertake: Bool = !exchange(&hasOvertaken, with: false)
        guard entries.contains(where: { $0.bulk != nil }) else { return takeFront() }
        if mayOvertake {
            let small: [StoreJob] = takeSmall(atMost: StoreLimits.jobsPerTransaction)
            hasOvertaken = !small.isEmpty
            if hasOvertaken { return small }
        }
        // Small writes have to wait for this transaction anyway, so they share its sync.
        let front: [StoreJob] = takeFront()
        return front + takeSmall(atMost: StoreLimits.jobsPerTransaction - front.count)
    }

    private mutating func takeFront() -> [StoreJob] {
        let limit: WriteSize = StoreLimits.bulkPerTransaction(isContended: isContended)
        var total: WriteSize = .zero
        let jobs: [StoreJob] = entries.prefix(StoreLimits.jobsPerTransaction)
            .prefix { entry in
                let size: WriteSize? = entry.job.isTrim ? Self.trimSize : entry.bulk
                return size.map { total.add($0, within: limit) } ?? true
            }
            .map(\.job)
        entries.removeFirst(jobs.count)
        return jobs
    }

    private mutating func takeSmall(atMost countMax: Int) -> [StoreJob] {
        var taken: [StoreJob] = []
        var areIngestsHeld: Bool = false
        for entry in exchange(&entries, with: []) {
            let mayOvertake: Bool =
                switch entry.job {
                case .ingest: !areIngestsHeld
                case .transfer: true
                default: entry.job.isApplicationWrite
                }
            if mayOvertake, entry.bulk == nil, taken.count < countMax {
                taken.append(entry.job)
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
