// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Tracks local writes that wait until enough replicas have acknowledged them.
///
/// This is a state machine without I/O. It requests acks, repeats the requests, and completes a
/// write at its `AckLevel` or its deadline. See the article `Acknowledgements`.
package struct AckTracker: Sendable {
    package static let waitingMax = 4096
    /// How many recent local commits are remembered for checking acks.
    package static let commitsMax = 4096
    /// Once this many logs are tracked, the acks of logs without waiting writes are discarded.
    package static let logsMax = 256
    package static let retryInterval = Duration.milliseconds(500)

    package struct PendingWrite: Sendable {
        package let number: UInt64
        /// Replicas must store this log up to the sequence number `through`.
        package let log: LogName
        package let through: UInt64
        package let level: AckLevel
        package let deadline: Instant

        package init(
            number: UInt64, log: LogName, through: UInt64, level: AckLevel, deadline: Instant
        ) {
            self.number = number
            self.log = log
            self.through = through
            self.level = level
            self.deadline = deadline
        }
    }

    /// Which levels a replica's acks count towards, according to its certificate.
    package struct ReplicaRole: Hashable, Sendable {
        package let isSameSite: Bool
        package let isCentral: Bool
        /// Whether the log's records belong to the replica's site.
        package let isAddressee: Bool

        package init(isSameSite: Bool, isCentral: Bool, isAddressee: Bool) {
            self.isAddressee = isAddressee
            self.isSameSite = isSameSite
            self.isCentral = isCentral
        }
    }

    package struct Status: Hashable, Sendable {
        /// This server, followed by those that have acknowledged the write.
        package let holders: [NodeID]
        package let isMet: Bool

        package init(holders: [NodeID], isMet: Bool) {
            self.holders = holders
            self.isMet = isMet
        }
    }

    package enum Effect: Hashable, Sendable {
        /// Request acks from the servers that count towards the level.
        case requestAck(LogName, through: UInt64, AckLevel)
        /// The write with this number has reached its level or its deadline.
        case complete(UInt64, Status)
    }

    private typealias AcksByReplica = [NodeID: (range: StoredRange, role: ReplicaRole)]

    private let own: NodeID
    private let isCentral: Bool
    private let mesh: MeshID
    private var waiting: [LogName: [PendingWrite]] = [:]
    private var waitingCount = 0
    /// The latest ack request for each log and level.
    private var requested: [LogName: [AckLevel: (through: UInt64, at: Instant)]] = [:]
    private var acksByLog: [LogName: AcksByReplica] = [:]
    /// The log of each header in `commits`, oldest first.
    private var evictionOrder: ArraySlice<LogName> = []
    private var commits: [LogName: ArraySlice<CommitHeader>] = [:]

    package init(own: NodeID, isCentral: Bool, mesh: MeshID) {
        self.own = own
        self.isCentral = isCentral
        self.mesh = mesh
    }

    /// Records a local commit that has become durable.
    package mutating func didCommit(_ header: CommitHeader) {
        evictionOrder.append(header.log)
        commits[header.log, default: []].append(header)
        guard evictionOrder.count > Self.commitsMax, let oldest = evictionOrder.popFirst() else {
            return
        }
        _ = commits[oldest]?.popFirst()
        if commits[oldest]?.isEmpty == true { commits[oldest] = nil }
    }

    private func commit(_ log: LogName, at sequence: UInt64) -> CommitHeader? {
        guard let list = commits[log] else { return nil }
        var (low, high) = (list.startIndex, list.endIndex)
        while low < high {
            let middle = low + (high - low) / 2
            if list[middle].last < sequence { low = middle + 1 } else { high = middle }
        }
        guard low < list.endIndex, list[low].range.contains(sequence) else { return nil }
        return list[low]
    }

    /// The hash of a recent local commit; nil if none is remembered that ends there.
    package func commitID(of log: LogName, endingAt sequence: UInt64) -> Digest? {
        commit(log, at: sequence).flatMap { $0.last == sequence ? $0.id(in: mesh) : nil }
    }

    /// The sequence number to request for a write. Replicas acknowledge only whole commits.
    private func target(of write: PendingWrite) -> UInt64 {
        commit(write.log, at: write.through)?.last ?? write.through
    }

    /// Starts waiting for acks of a write. Returns nil if too many writes are waiting already.
    package mutating func track(_ write: PendingWrite, now: Instant) -> [Effect]? {
        let acks: AcksByReplica = acksByLog[write.log] ?? [:]
        if isMet(write.level, at: write.through, by: acks) || write.deadline <= now {
            return [.complete(write.number, status(write.level, at: write.through, by: acks))]
        }
        guard waitingCount < Self.waitingMax else { return nil }
        waitingCount += 1
        waiting[write.log, default: []].append(write)
        let through: UInt64 = target(of: write)
        guard (requested[write.log]?[write.level]?.through ?? 0) < through else { return [] }
        requested[write.log, default: [:]][write.level] = (through, now)
        return [.requestAck(write.log, through: through, write.level)]
    }

    package func status(_ log: LogName, _ through: UInt64, level: AckLevel) -> Status {
        status(level, at: through, by: acksByLog[log] ?? [:])
    }

    private func status(_ level: AckLevel, at sequence: UInt64, by acks: AcksByReplica) -> Status {
        var nodes: [NodeID] = []
        nodes.reserveCapacity(acks.count + 1)
        for (node, ack) in acks where ack.range.contains(sequence) { nodes.append(node) }
        nodes.sort()
        nodes.insert(own, at: 0)
        return Status(holders: nodes, isMet: isMet(level, at: sequence, by: acks))
    }

    private func isMet(_ level: AckLevel, at sequence: UInt64, by acks: AcksByReplica) -> Bool {
        switch level {
        case .local: true
        case .site(let count):
            acks.values.count(where: { $0.role.isSameSite && $0.range.contains(sequence) }) + 1
                >= count
        case .central:
            isCentral || acks.values.contains { $0.role.isCentral && $0.range.contains(sequence) }
        case .delivered: acks.values.contains { $0.role.isAddressee && $0.range.contains(sequence) }
        }
    }

    /// When the first waiting write times out. This visits all of them.
    package var nextDeadline: Instant? { waiting.values.joined().lazy.map(\.deadline).min() }

    package func isWaiting(_ log: LogName, through: UInt64, for level: AckLevel) -> Bool {
        waiting[log]?.contains { $0.through <= through && $0.level == level } ?? false
    }

    /// Whether earlier acks of the same replica already cover this one.
    package func isRedundant(_ ack: ReplicaAck) -> Bool {
        guard let earlier = acksByLog[ack.log]?[ack.holder]?.range else { return false }
        return earlier.through >= ack.range.through && earlier.after <= ack.range.after
    }

    /// Records an ack. The caller must have verified its signature and commit hash.
    package mutating func receive(_ ack: ReplicaAck, from role: ReplicaRole) -> [Effect] {
        let (log, range) = (ack.log, ack.range)
        if isRedundant(ack) { return [] }
        if acksByLog[log] == nil, acksByLog.count >= Self.logsMax {
            acksByLog = acksByLog.filter { waiting[$0.key] != nil }
        }
        // Extend the replica's earlier range if no gap separates it from this one.
        var merged: StoredRange = range
        if let earlier = acksByLog[log]?[ack.holder]?.range, earlier.through >= range.after,
            range.through >= earlier.after
        {
            let last: StoredRange = earlier.through > range.through ? earlier : range
            merged = StoredRange(
                after: min(earlier.after, range.after), through: last.through, commit: last.commit)
        }
        acksByLog[log, default: [:]][ack.holder] = (merged, role)
        let completions: [Effect] = completeWrites(in: log, isExpired: { _ in false })
        return requestSkipped(in: log, through: merged.after) + completions
    }

    /// Asks for the last waiting write before an ack's range. Its ack in turn leads to the next.
    private mutating func requestSkipped(in log: LogName, through end: UInt64) -> [Effect] {
        guard let write = lastWaiting(in: log, where: { $0.through <= end }),
            let last = requested[log]?[write.level], target(of: write) < last.through
        else { return [] }
        let through: UInt64 = target(of: write)
        requested[log]?[write.level]?.through = through
        return [.requestAck(log, through: through, write.level)]
    }

    private func lastWaiting(in log: LogName, where isIncluded: (PendingWrite) -> Bool)
        -> PendingWrite?
    {
        waiting[log]?.filter(isIncluded).max { $0.through < $1.through }
    }

    /// Whether a write waits for the ack of exactly this sequence number.
    package func isWaiting(_ log: LogName, at sequence: UInt64) -> Bool {
        waiting[log]?.contains { target(of: $0) == sequence } ?? false
    }

    package func isWaiting(_ log: LogName) -> Bool { waiting[log] != nil }

    /// Discards the acks of a server that was removed, or that has returned, perhaps with another
    /// disk.
    package mutating func forget(_ node: NodeID) {
        for log in acksByLog.keys { acksByLog[log]?[node] = nil }
    }

    private mutating func completeWrites(
        in log: LogName, isExpired: (PendingWrite) -> Bool
    ) -> [Effect] {
        guard var writes = waiting.removeValue(forKey: log) else { return [] }
        let acks: AcksByReplica = acksByLog[log] ?? [:]
        var effects: [Effect] = []
        writes.removeAll { write in
            guard isExpired(write) || isMet(write.level, at: write.through, by: acks) else {
                return false
            }
            effects.append(
                .complete(write.number, status(write.level, at: write.through, by: acks)))
            return true
        }
        waitingCount -= effects.count
        if writes.isEmpty { requested[log] = nil } else { waiting[log] = writes }
        return effects
    }

    /// Completes the writes that have timed out, and repeats outstanding ack requests.
    package mutating func tick(now: Instant) -> [Effect] {
        if waiting.isEmpty { return [] }
        var effects: [Effect] = []
        for log in waiting.keys.sorted() {
            effects += completeWrites(in: log, isExpired: { $0.deadline <= now })
        }
        for (log, levels) in requested.sorted(by: { $0.key < $1.key }) {
            for (level, last) in levels.sorted(by: { $0.key.name < $1.key.name })
            where now.since(last.at) >= Self.retryInterval {
                let through: UInt64? = lastWaiting(in: log) { $0.level == level }.map(target)
                requested[log]?[level] = through.map { ($0, now) }
                if let through { effects.append(.requestAck(log, through: through, level)) }
            }
        }
        return effects
    }
}
