// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Tracks local writes that wait until enough replicas have acknowledged them.
///
/// This is a state machine without I/O. It requests acks, repeats the requests, and completes a
/// write at its `AckLevel` or its deadline. An ack counts only if its commit hash matches what this
/// server wrote. See the article `Acknowledgements`.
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

        package init(isSameSite: Bool, isCentral: Bool) {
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
        /// Read the log's last sequence number and commit hash, and pass them to `setLogEnd`.
        case readLogEnd(LogName)
        /// The write with this number has reached its level or its deadline.
        case complete(UInt64, Status)
    }

    package enum Verdict: Hashable, Sendable {
        /// The ack was recorded, or was already known.
        case accepted
        /// This server wrote another commit at that sequence number, or no longer remembers which.
        case commitMismatch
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
    private var logEnds: [LogName: (through: UInt64, commit: Digest)] = [:]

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

    /// Starts waiting for acks of a write. Returns nil if too many writes are waiting already.
    package mutating func track(_ write: PendingWrite, now: Instant) -> [Effect]? {
        let acks: AcksByReplica = acksByLog[write.log] ?? [:]
        if isMet(write.level, at: write.through, by: acks) || write.deadline <= now {
            return [.complete(write.number, status(write.level, at: write.through, by: acks))]
        }
        guard waitingCount < Self.waitingMax else { return nil }
        waitingCount += 1
        waiting[write.log, default: []].append(write)
        // Replicas acknowledge only whole commits.
        let commit = commit(write.log, at: write.through)
        var effects: [Effect] = commit == nil ? [.readLogEnd(write.log)] : []
        let through = commit?.last ?? write.through
        if (requested[write.log]?[write.level]?.through ?? 0) < through {
            requested[write.log, default: [:]][write.level] = (through, now)
            effects.append(.requestAck(write.log, through: through, write.level))
        }
        return effects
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

    /// Records an ack of a local log. The caller must have verified its signature.
    package mutating func receive(
        _ ack: ReplicaAck, from role: ReplicaRole
    ) -> (verdict: Verdict, effects: [Effect]) {
        let (log, range) = (ack.log, ack.range)
        if isRedundant(ack) { return (.accepted, []) }
        let expectedHash: Digest? =
            if let commit = commit(log, at: range.through), commit.last == range.through {
                commit.id(in: mesh)
            } else if let end = logEnds[log], end.through == range.through {
                end.commit
            } else {
                nil
            }
        guard expectedHash == range.commit else {
            return (.commitMismatch, expectedHash == nil ? [.readLogEnd(log)] : [])
        }
        if acksByLog[log] == nil, acksByLog.count >= Self.logsMax {
            acksByLog = acksByLog.filter { waiting[$0.key] != nil }
        }
        // Extend the replica's earlier range if no gap separates it from this one.
        let earlierStart = acksByLog[log]?[ack.holder].flatMap {
            $0.range.through >= range.after ? $0.range.after : nil
        }
        let merged = StoredRange(
            after: min(earlierStart ?? range.after, range.after), through: range.through,
            commit: range.commit)
        acksByLog[log, default: [:]][ack.holder] = (merged, role)
        return (.accepted, completeWrites(in: log, isExpired: { _ in false }))
    }

    package func isWaiting(_ log: LogName) -> Bool { waiting[log] != nil }

    /// Discards the acks of a server that was removed, or that has returned, perhaps with another
    /// disk.
    package mutating func forget(_ node: NodeID) {
        for log in acksByLog.keys { acksByLog[log]?[node] = nil }
    }

    package mutating func setLogEnd(_ log: LogName, at through: UInt64, with commit: Digest) {
        if logEnds[log] == nil, logEnds.count >= Self.logsMax { logEnds = [:] }
        logEnds[log] = (through, commit)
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
                requested[log]?[level]?.at = now
                effects.append(.requestAck(log, through: last.through, level))
            }
        }
        return effects
    }
}
