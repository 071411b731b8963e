// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides from the completion of probes and database calls whether a disk works.
///
/// Waiting time is counted in ticks, and a gap between two ticks counts for at most `maxTickGap`.
/// A process that was paused or starved of CPU therefore does not blame its disk.
package struct DiskWatch: Sendable {
    /// A test of the disk. At most one runs at a time.
    package enum Probe: Sendable {
        /// Asks for write access and writes nothing, so it causes no wear.
        case access
        /// Writes a few bytes and waits for the device.
        case sync
        /// Tests by path whether a new process could write.
        case reopen
    }

    package enum Outcome: Sendable {
        case accepted
        case refused
        case noInodes
        /// The probe failed for a reason that is not the disk's.
        case inconclusive
    }

    package struct Activity: Sendable {
        /// The number of write and sync calls that have returned.
        package var completedWrites: Int = 0
        package var isWriting: Bool = false
        package var isReading: Bool = false
        /// Whether the store refuses writes for lack of space.
        package var isFull: Bool = false

        package init() {}
    }

    /// How long a probe may take while no write of the database completes either.
    package static let probeDeadline: Duration = .milliseconds(3500)
    /// How long one write or sync of the database may take while probes complete.
    package static let writeDeadline: Duration = .seconds(20)
    static let slowSyncTime: Duration = .seconds(2)
    static let slowSyncsNeeded: Int = 4
    static let probeInterval: Duration = .seconds(1)
    static let idleSyncInterval: Duration = .seconds(30)
    static let maxTickGap: Duration = .milliseconds(500)
    /// A disk counts as full for this long after a refusal, so that the state does not flap.
    static let fullHoldTime: Duration = .seconds(3)

    /// Whether the disk refused a write and accepts them again. Only a new process may write then,
    /// because a failed sync leaves the state of the files unknown.
    package private(set) var needsRestart: Bool = false

    /// The time that the process was seen running. All other times are on this scale.
    private var clock: Duration = .zero
    private var lastTick: Instant?
    private var running: Probe?
    private var probeStarted: Duration = .zero - probeInterval
    private var syncStarted: Duration = .zero
    private var completedWrites: Int = 0
    private var writeCompleted: Duration = .zero
    private var writeStarted: Duration?
    private var stalledSince: Duration?
    private var lastFull: Duration?
    private var refusal: Outcome?
    /// The times of the latest syncs, as long as each was slow.
    private var slowSyncs: [Duration] = []

    package init() {}

    /// A disk that has run out of inodes counts as working, because it is only full.
    package var condition: DiskCondition {
        stalledSince != nil ? .stalled : refusal == .refused ? .readOnly : .working
    }

    package var stallDuration: Duration { clock - (stalledSince ?? clock) }

    /// How long a sync takes, if several in a row were slow.
    package var slowSync: Duration? {
        slowSyncs.count == Self.slowSyncsNeeded ? slowSyncs.min() : nil
    }

    package var isFull: Bool { lastFull.map { clock - $0 < Self.fullHoldTime } ?? false }

    /// Advances the time. Call it several times a second.
    ///
    /// - Returns: the probe to start. Pass its result to `probeFinished`.
    package mutating func tick(_ activity: Activity, at now: Instant) -> Probe? {
        clock += min(now.since(lastTick ?? now), Self.maxTickGap)
        lastTick = now
        if activity.isFull { lastFull = clock }
        if activity.completedWrites != completedWrites {
            (completedWrites, writeCompleted, writeStarted) = (activity.completedWrites, clock, nil)
        }
        writeStarted = activity.isWriting ? writeStarted ?? clock : nil
        if isProbeOverdue || isWriteOverdue { stalledSince = stalledSince ?? clock }

        guard running == nil, clock - probeStarted >= Self.probeInterval else { return nil }
        let needsSync: Bool =
            activity.isWriting || activity.isReading || stalledSince != nil || !slowSyncs.isEmpty
            || clock - syncStarted >= Self.idleSyncInterval
        running = refusal != nil ? .reopen : needsSync ? .sync : .access
        probeStarted = clock
        if running == .sync { syncStarted = clock }
        return running
    }

    /// Takes the result of the running probe.
    ///
    /// Only a prompt answer from the device ends a stall, so a crawling disk does not flap.
    package mutating func probeFinished(_ outcome: Outcome) {
        let isPrompt: Bool = clock - probeStarted < Self.probeDeadline
        if running != .access, isPrompt, outcome != .inconclusive, !isWriteOverdue {
            stalledSince = nil
        }
        if running == .sync {
            let time: Duration = clock - probeStarted
            slowSyncs =
                time < Self.slowSyncTime ? [] : (slowSyncs + [time]).suffix(Self.slowSyncsNeeded)
        }
        if running == .reopen, outcome == .accepted { needsRestart = true }
        running = nil
        recordRefusal(outcome)
    }

    /// Takes the result of a probe that was made at the start or after a failed transaction.
    package mutating func recordRefusal(_ outcome: Outcome) {
        if outcome == .refused || outcome == .noInodes { refusal = refusal ?? outcome }
    }

    private var isProbeOverdue: Bool {
        running != nil && clock - max(probeStarted, writeCompleted) >= Self.probeDeadline
    }

    private var isWriteOverdue: Bool {
        writeStarted.map { clock - $0 >= Self.writeDeadline } ?? false
    }
}
