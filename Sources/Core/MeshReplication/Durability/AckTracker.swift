// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Tracks local writes that wait until enough replicas have acknowledged them.
///
/// This is a state machine without I/O. It requests acks, repeats the requests, and completes a
/// write at its `AckLevel` or its deadline. An ack counts only if its commit hash matches what this
/// server wrote. See the article `Acknowledgements`.
package struct Acknowledgements: Sendable {
    package static let waitingMax = 4096
    /// How many recent local commits are remembered for checking acks.
    package static let commitsMax = 4096
    /// For how many logs acks are remembered.
    package static let logsMax = 256
    package static let askInterval = Duration.milliseconds(500)

    package struct Want: Sendable {
        package let number: UInt64
        /// Replicas must store this log up to the sequence number `through`.
        package let log: LogName
        package let through: UInt64
        package let level: AckLevel
        package let until: Instant

        package init(
            number: UInt64, log: LogName, through: UInt64, level: AckLevel, until: Instant
        ) {
            self.number = number
            self.log = log
            self.through = through
            self.level = level
            self.until = until
        }
    }

    /// Which levels a replica's acks count towards, according to its certificate.
    package struct Standing: Hashable, Sendable {
        package let isNear: Bool
        package let isCentral: Bool

        package init(isNear: Bool, isCentral: Bool) {
            self.isNear = isNear
            self.isCentral = isCentral
        }
    }

    /// Which servers store a write, and whether they satisfy its level.
    package struct Reached: Hashable, Sendable {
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
        case ask(LogName, through: UInt64, AckLevel)
        /// Read the log's last sequence number and commit hash, and pass them to `setLogEnd`.
        case measure(LogName)
        /// The write with this number has reached its level or its deadline.
        case answer(UInt64, Reached)
    }

    package enum Verdict: Hashable, Sendable {
        /// The ack was recorded, or was already known.
        case counts
        /// This server wrote another commit at that sequence number, or no longer remembers which.
        case otherCommit
    }

    private typealias Holders = [NodeID: (run: HeldRun, standing: Standing)]

    private let own: NodeID
    private let standing: Standing
    private let mesh: MeshID
    private var waiting: [LogName: [Want]] = [:]
    private var waitingCount = 0
    /// The latest ack request for each log and level.
    private var asked: [LogName: [AckLevel: (through: UInt64, at: Instant)]] = [:]
    private var holders: [LogName: Holders] = [:]
    /// The log of each header in `commits`, oldest first, for eviction.
    private var order: ArraySlice<LogName> = []
    private var commits: [LogName: ArraySlice<CommitHeader>] = [:]
    private var measured: [LogName: (through: UInt64, commit: Digest)] = [:]

    package init(own: NodeID, isCentral: Bool, mesh: MeshID) {
        self.own = own
        standing = Standing(isNear: true, isCentral: isCentral)
        self.mesh = mesh
    }

    /// Records a local commit that has become durable.
    package mutating func wrote(_ header: CommitHeader) {
        order.append(header.log)
        commits[header.log, default: []].append(header)
        guard order.count > Self.commitsMax, let oldest = order.popFirst() else { return }
        _ = commits[oldest]?.popFirst()
        if commits[oldest]?.isEmpty == true { commits[oldest] = nil }
    }

    /// Finds the remembered commit that contains a sequence number.
    private func commit(_ log: LogName, at place: UInt64) -> CommitHeader? {
        guard let list = commits[log] else { return nil }
        var (low, high) = (list.startIndex, list.endIndex)
        while low < high {
            let middle = low + (high - low) / 2
            if list[middle].last < place { low = middle + 1 } else { high = middle }
        }
        guard low < list.endIndex, list[low].range.contains(place) else { return nil }
        return list[low]
    }

    /// Starts waiting for acks of a write. Returns nil if too many writes are waiting already.
    package mutating func want(_ want: Want, now: Instant) -> [Effect]? {
        let known: Holders = holders[want.log] ?? [:]
        if isMet(want.level, at: want.through, by: known) || want.until <= now {
            return [.answer(want.number, reached(want.level, at: want.through, by: known))]
        }
        guard waitingCount < Self.waitingMax else { return nil }
        waitingCount += 1
        waiting[want.log, default: []].append(want)
        // Replicas acknowledge only whole commits.
        let commit = commit(want.log, at: want.through)
        var effects: [Effect] = commit == nil ? [.measure(want.log)] : []
        let through = commit?.last ?? want.through
        if asked[want.log]?[want.level]?.through ?? 0 < through {
            asked[want.log, default: [:]][want.level] = (through, now)
            effects.append(.ask(want.log, through: through, want.level))
        }
        return effects
    }

    package func reached(_ log: LogName, _ through: UInt64, level: AckLevel) -> Reached {
        reached(level, at: through, by: holders[log] ?? [:])
    }

    private func reached(_ level: AckLevel, at sequence: UInt64, by known: Holders) -> Reached {
        var nodes: [NodeID] = []
        nodes.reserveCapacity(known.count + 1)
        for (node, holder) in known where holder.run.holds(sequence) { nodes.append(node) }
        nodes.sort()
        nodes.insert(own, at: 0)
        return Reached(holders: nodes, isMet: isMet(level, at: sequence, by: known))
    }

    private func isMet(_ level: AckLevel, at sequence: UInt64, by known: Holders) -> Bool {
        switch level {
        case .local: true
        case .site(let count):
            known.values.count(where: { $0.standing.isNear && $0.run.holds(sequence) }) + 1 >= count
        case .central:
            standing.isCentral
                || known.values.contains { $0.standing.isCentral && $0.run.holds(sequence) }
        }
    }

    /// When the first waiting write times out. This visits all of them.
    package var nextDeadline: Instant? { waiting.values.joined().lazy.map(\.until).min() }

    /// Whether a write up to a sequence number still waits for a level.
    package func isWaiting(_ log: LogName, through: UInt64, for level: AckLevel) -> Bool {
        waiting[log]?.contains { $0.through <= through && $0.level == level } ?? false
    }

    /// Whether earlier acks of the same replica already cover this one.
    package func knows(_ holding: Holding) -> Bool {
        holders[holding.log]?[holding.holder].map {
            $0.run.through >= holding.run.through && $0.run.after <= holding.run.after
        } ?? false
    }

    /// Records an ack of a local log. The caller must have verified its signature.
    package mutating func hear(
        _ holding: Holding, from standing: Standing
    ) -> (verdict: Verdict, effects: [Effect]) {
        let (log, run) = (holding.log, holding.run)
        if knows(holding) { return (.counts, []) }
        let known: Digest? =
            if let commit = commit(log, at: run.through), commit.last == run.through {
                commit.id(in: mesh)
            } else if let end = measured[log], end.through == run.through {
                end.commit
            } else {
                nil
            }
        guard known == run.commit else {
            return (.otherCommit, known == nil ? [.measure(log)] : [])
        }
        if holders[log] == nil, holders.count >= Self.logsMax {
            holders = holders.filter { waiting[$0.key] != nil }
        }
        // Extend the replica's earlier range if no gap separates it from this one.
        let before = holders[log]?[holding.holder].flatMap {
            $0.run.through >= run.after ? $0.run.after : nil
        }
        let all = HeldRun(
            after: min(before ?? run.after, run.after), through: run.through, commit: run.commit)
        holders[log, default: [:]][holding.holder] = (all, standing)
        return (.counts, answer(in: log, expiringAt: nil))
    }

    package func isWaiting(_ log: LogName) -> Bool { waiting[log] != nil }

    /// Discards the acks of a server that was removed, or that has returned, perhaps with another
    /// disk.
    package mutating func forget(_ node: NodeID) {
        for log in holders.keys { holders[log]?[node] = nil }
    }

    /// Takes the result of `Effect.readLogEnd`.
    package mutating func ends(_ log: LogName, at through: UInt64, with commit: Digest) {
        if measured[log] == nil, measured.count >= Self.logsMax { measured = [:] }
        measured[log] = (through, commit)
    }

    /// Completes the writes of a log that have reached their level or their deadline.
    private mutating func answer(in log: LogName, expiringAt now: Instant?) -> [Effect] {
        guard var wants = waiting.removeValue(forKey: log) else { return [] }
        let known: Holders = holders[log] ?? [:]
        var effects: [Effect] = []
        wants.removeAll { want in
            let isExpired: Bool = now.map { want.until <= $0 } ?? false
            guard isExpired || isMet(want.level, at: want.through, by: known) else { return false }
            effects.append(.answer(want.number, reached(want.level, at: want.through, by: known)))
            return true
        }
        waitingCount -= effects.count
        if wants.isEmpty { asked[log] = nil } else { waiting[log] = wants }
        return effects
    }

    /// Completes the writes that have timed out, and repeats outstanding ack requests.
    package mutating func tick(now: Instant) -> [Effect] {
        if waiting.isEmpty { return [] }
        var effects: [Effect] = []
        for log in waiting.keys.sorted() { effects += answer(in: log, expiringAt: now) }
        for (log, levels) in asked.sorted(by: { $0.key < $1.key }) {
            for (level, last) in levels.sorted(by: { $0.key.name < $1.key.name })
            where now.since(last.at) >= Self.askInterval {
                asked[log]?[level]?.at = now
                effects.append(.ask(log, through: last.through, level))
            }
        }
        return effects
    }
}
