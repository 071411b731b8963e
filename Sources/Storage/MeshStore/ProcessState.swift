// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Holds the in-memory state that each transaction passes to the next, and the corrected clock.
///
/// It also detects restores from a snapshot, after which the node would reuse sequence numbers. A
/// restored disk is behind the *watermark*, the write progress that is kept in RAM across restarts.
/// A virtual machine that is restored with its RAM shows a clock jump, or the hypervisor says so.
final class ProcessState: Sendable {
    /// A writer generation is a period in which the node appends to the same logs. The process
    /// remembers this many of its earlier generations. If a peer sends an unknown record from a
    /// remembered generation, a clone of this machine must have written the record.
    private static let generationsMax: Int = 64

    struct Values {
        var generation: WriterGeneration
        var recordsWritten: UInt64
        /// The change feed's random ID, which each start replaces. Feed cursors include it.
        var epoch: [UInt8]
        /// Whether the disk or the machine was restored, and no transaction has committed since.
        var wasRolledBack: Bool
        var earlierGenerations: [WriterGeneration] = []
        var jumpDetector: ClockJumpDetector = ClockJumpDetector()
        var vmClock: VMClock?
        /// Whether the hypervisor has reported a restore since the last transaction began.
        var isVMRestorePending: Bool = false
        /// Fingerprints of the database and of the data directory. Each differs in a copy.
        var copyID: UInt64 = 0
        var directoryID: UInt64?
        var lastTimestamp: HybridTime = HybridTime(0)
        var clockAheadMs: Int64 = 0
        /// The feed's end when the clock fell far behind it. It is kept until `FeedStalls` has it.
        var stalledFeedEnd: FeedPosition?
        /// Retried increments that two servers have counted, and this one has yet to cancel.
        var deferredDuplicates: DeferredDuplicates = DeferredDuplicates()
        /// Ranges of counter logs that their authors have to send again.
        var historyGaps: HistoryGaps = HistoryGaps()
        var ruleCache: RuleCache = RuleCache()
        /// Data losses that have yet to be reported to the operator.
        var findings: Findings = Findings()
        var incidentRevisions: IncidentLog.Revisions = IncidentLog.Revisions()
    }

    let random: @Sendable (Int) -> [UInt8]
    private let wallClockMs: @Sendable () -> UInt64
    private let watermarkStore: (any WatermarkStore)?
    private let values: Mutex<Values>

    init(
        _ start: StartDecision, wasRolledBack: Bool, watermarkStore: (any WatermarkStore)?,
        random: @escaping @Sendable (Int) -> [UInt8], wall: @escaping @Sendable () -> UInt64
    ) {
        self.random = random
        self.wallClockMs = wall
        self.watermarkStore = watermarkStore
        values = Mutex(
            Values(
                generation: start.generation, recordsWritten: start.recordsWritten,
                epoch: start.epoch, wasRolledBack: wasRolledBack))
    }

    func read<Value: Sendable>(_ select: (Values) -> Value) -> Value {
        values.withLock { select($0) }
    }

    var nowMs: UInt64 {
        UInt64(max(0, Int64(clamping: wallClockMs()) &- values.withLock { $0.clockAheadMs }))
    }

    func setClockCorrection(_ offset: Int64) { values.withLock { $0.clockAheadMs = offset } }
    func forgetStalledFeedEnd() { values.withLock { $0.stalledFeedEnd = nil } }
    func setEpoch(_ epoch: [UInt8]) { values.withLock { $0.epoch = epoch } }
    func setHistoryGaps(_ gaps: HistoryGaps) { values.withLock { $0.historyGaps = gaps } }
    func setCopyID(_ id: UInt64) { values.withLock { $0.copyID = id } }
    func setDirectoryID(_ id: UInt64?) { values.withLock { $0.directoryID = id } }

    func changeFindings(_ change: (inout Findings) -> Void) {
        values.withLock { change(&$0.findings) }
    }

    // MARK: Transactions

    func beginTransaction(after feedEnd: FeedPosition, rights: RightsRegistry) -> RuleInput {
        let now = nowMs
        // Draw the IDs that the transaction may need: for a new generation, feed epoch, series of
        // receipt numbers or transfer of counter rights. If they were drawn in advance, two clones
        // of a virtual machine would share them.
        let randomBytes = random(16)
        // Mix in the time, because a machine that is restored twice may draw the same bits twice.
        let spareGeneration = WriterGeneration(random: UInt64(littleEndianBytes: randomBytes) ^ now)
        return values.withLock { values in
            if values.isVMRestorePending { values.wasRolledBack = true }
            values.isVMRestorePending = false
            if values.stalledFeedEnd == nil, FeedTimeline.isAhead(feedEnd, of: now) {
                values.stalledFeedEnd = feedEnd
            }
            var input = RuleInput(
                generation: values.generation, earlierGenerations: values.earlierGenerations,
                hasClockJumped: values.jumpDetector.beginTransaction(at: wallClockMs()),
                isFeedAhead: feedEnd >= FeedPosition(at: now), spareGeneration: spareGeneration,
                spareEpoch: Array(randomBytes.suffix(8)), lastTimestamp: values.lastTimestamp,
                wallMilliseconds: now, rightsDirectory: rights.directory)
            input.deferredDuplicates = values.deferredDuplicates
            input.historyGaps = values.historyGaps
            input.copyID = values.copyID
            input.wasRolledBack = values.wasRolledBack
            input.cache = values.ruleCache
            input.unpublishedFindings = values.findings
            return input
        }
    }

    func didCommit(_ outcome: TransactionResult) {
        values.withLock { values in
            if outcome.generation != values.generation {
                // After a clock jump, the machine may have been restored and forgotten its own
                // writes. These writes would look like a clone's, so do not remember the old
                // generation.
                let endedByClockJump: Bool = values.jumpDetector.acknowledgeJump()
                if !endedByClockJump {
                    values.earlierGenerations = (values.earlierGenerations + [values.generation])
                        .suffix(Self.generationsMax)
                }
                values.generation = outcome.generation
                values.recordsWritten = 0
            }
            for message in outcome.committed where message.author.generation == values.generation {
                // Bounded: the sum counts records that this node wrote, which stays far below 2^64.
                values.recordsWritten += message.through - message.after
            }
            values.epoch = outcome.newFeedEpoch ?? values.epoch
            values.lastTimestamp = outcome.lastTimestamp
            values.wasRolledBack = false
            values.deferredDuplicates = outcome.deferredDuplicates
            values.historyGaps = outcome.historyGaps
            values.ruleCache = outcome.cache
            values.findings.add(outcome.findings)
            values.incidentRevisions.didCommit(outcome.touchedKeys)
        }
    }

    // MARK: Detecting rollbacks

    /// Saves the watermark, or clears it after a clock jump so that a restart uses new logs.
    func saveWatermark(at position: FeedPosition) {
        values.withLock {
            let watermark = WriteWatermark(
                epoch: $0.epoch, position: position, recordsWritten: $0.recordsWritten)
            watermarkStore?.write($0.jumpDetector.hasClockJumped ? .none : watermark)
        }
    }

    /// On signs of a pause or a restore, clears the watermark so that a restart uses new logs.
    func heartbeat(at wallMs: UInt64) {
        values.withLock {
            if $0.jumpDetector.tick(at: wallMs) || $0.isVMRestorePending {
                watermarkStore?.write(.none)
            }
        }
    }

    func attach(_ clock: VMClock) {
        values.withLock {
            $0.vmClock = clock
            _ = $0.jumpDetector.observe(restoreCount: clock.restoreCount)
        }
    }

    /// Returns true once for each restore that the hypervisor reports.
    ///
    /// - Parameter onRestore: runs under the lock, so that no transaction begins in between.
    func observeRestore(_ onRestore: () -> Void) -> Bool {
        values.withLock {
            guard $0.jumpDetector.observe(restoreCount: $0.vmClock?.restoreCount) else {
                return false
            }
            $0.isVMRestorePending = true
            onRestore()
            return true
        }
    }
}

extension UInt64 {
    init(littleEndianBytes bytes: [UInt8]) {
        self = bytes.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
}
