// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Tracks the requests that wait until enough replicas have what they wrote or relied on.
///
/// This is a state machine without I/O. A barrier is evidence for any request, and a replica's ack
/// for one that relies on nothing but its own commit. See the article `Acknowledgements`.
package struct AckTracker: Sendable {
    package static let waitingMax = 4096
    /// How many recent local commits are remembered for checking acks.
    package static let commitsMax = 4096
    /// Once this many logs are tracked, the acks of logs without waiting writes are discarded.
    package static let logsMax = 256
    package static let retryInterval = Duration.milliseconds(500)
    /// Once this many scopes have passes, those of scopes without waiting writes are discarded.
    private static let scopesMax: Int = 4096

    /// A request's part in one scope.
    package struct PendingWrite: Sendable {
        package let number: UInt64
        package let scope: Scope
        /// Replicas must include the state that this server had at this time.
        package let since: Instant
        /// The last record of the request's commit, if an ack of that commit is enough.
        package fileprivate(set) var ownCommit: Dot?
        package let level: AckLevel
        package let deadline: Instant
        fileprivate var trackedAt: Instant = Instant(nanoseconds: .max)

        package init(
            number: UInt64, scope: Scope, since: Instant, ownCommit: Dot?, level: AckLevel,
            deadline: Instant
        ) {
            self.number = number
            self.scope = scope
            self.since = since
            self.ownCommit = ownCommit
            self.level = level
            self.deadline = deadline
        }

        fileprivate var log: LogName? { ownCommit.map { LogName(scope: scope, author: $0.author) } }
    }

    /// Which levels a replica counts towards, according to its certificate.
    package struct ReplicaRole: Hashable, Sendable {
        package let isSameSite: Bool
        package let isCentral: Bool
        /// Whether the scope's records belong to the replica's site.
        package let isAddressee: Bool

        package init(isSameSite: Bool, isCentral: Bool, isAddressee: Bool) {
            self.isAddressee = isAddressee
            self.isSameSite = isSameSite
            self.isCentral = isCentral
        }
    }

    package struct Status: Hashable, Sendable {
        /// This server, followed by those that have confirmed the write.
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
        /// Run barriers towards those servers.
        case requestBarrier(Scope, since: Instant, AckLevel)
        /// The write with this number has reached its level or its deadline.
        case complete(UInt64, Status)
    }

    private struct Pass {
        let asOf: Instant
        let role: ReplicaRole
        let link: UInt64
        /// Whether this server lacked records, which the barrier has therefore skipped.
        let wasIncomplete: Bool

        /// A poll checks that this server has the request's records, which may have returned only
        /// after an incomplete pass.
        func covers(_ write: PendingWrite) -> Bool {
            asOf > write.since && (!wasIncomplete || asOf >= write.trackedAt)
        }
    }

    /// The writes that share their requests.
    private struct Group: Hashable, Comparable {
        let scope: Scope
        let level: AckLevel

        static func < (lhs: Group, rhs: Group) -> Bool {
            (lhs.scope, lhs.level) < (rhs.scope, rhs.level)
        }
    }

    private typealias AcksByReplica = [NodeID: (range: StoredRange, role: ReplicaRole)]

    private let own: NodeID
    private let isCentral: Bool
    private let mesh: MeshID
    private var waiting: [Scope: [PendingWrite]] = [:]
    private var waitingCount = 0
    /// When each group's requests are repeated, and the last commit whose ack it has requested.
    private var requested: [Group: (repeatAt: Instant, commit: Dot?)] = [:]
    private var acksByLog: [LogName: AcksByReplica] = [:]
    private var passes: [Scope: [NodeID: Pass]] = [:]
    private var commits: RecentCommits = RecentCommits()

    package init(own: NodeID, isCentral: Bool, mesh: MeshID) {
        self.own = own
        self.isCentral = isCentral
        self.mesh = mesh
    }

    /// Records a local commit that has become durable, as it is broadcast.
    package mutating func didCommit(_ commit: Commit) { commits.add(commit) }

    /// Stops trusting acks of a commit that a stream has sent without some of its records. A
    /// replica of 0.4.0 or earlier mistakes it for a broadcast, although a successor may be missing.
    package mutating func didStream(_ message: CommitsMessage) {
        guard message.author.node == own, message.commits.count == 1,
            let commit = message.commits.first, commit.records.count < commit.header.count
        else { return }
        // The commit's request may not be waiting yet.
        commits.didStreamInPart(commit.header)
        for (index, write) in (waiting[message.scope] ?? []).enumerated() {
            guard let dot = write.ownCommit, dot.author == message.author,
                commit.header.range.contains(dot.sequence)
            else { continue }
            waiting[message.scope]?[index].ownCommit = nil
        }
    }

    /// The hash of a recent local commit; nil if none is remembered that ends there.
    package func commitID(of log: LogName, endingAt sequence: UInt64) -> Digest? {
        let header: CommitHeader? = commits.commit(of: log, at: sequence)?.header
        return header?.last == sequence ? header?.id(in: mesh) : nil
    }

    /// Starts waiting for a write. Returns nil if too many writes are waiting already.
    package mutating func track(_ write: PendingWrite, now: Instant) -> [Effect]? {
        var write: PendingWrite = write
        write.trackedAt = now
        let commit: RecentCommits.Entry? = write.ownCommit.flatMap {
            commits.commit(of: LogName(scope: write.scope, author: $0.author), at: $0.sequence)
        }.flatMap { $0.wasStreamedInPart ? nil : $0 }
        // Replicas acknowledge only whole commits.
        write.ownCommit = commit.map { Dot(author: $0.header.author, sequence: $0.header.last) }
        let current: Status = status(of: write)
        if current.isMet { return [.complete(write.number, current)] }
        var effects: [Effect] = []
        if commit?.isWhole != true {
            effects.append(.requestBarrier(write.scope, since: write.since, write.level))
        }
        // The barrier runs on after the deadline, so that the client's next poll finds its result.
        if write.deadline <= now { return effects + [.complete(write.number, current)] }
        guard waitingCount < Self.waitingMax else { return nil }
        waitingCount += 1
        waiting[write.scope, default: []].append(write)
        let group = Group(scope: write.scope, level: write.level)
        let last = requested[group] ?? (repeatAt: now.advanced(by: Self.retryInterval), commit: nil)
        requested[group] = (last.repeatAt, write.ownCommit ?? last.commit)
        if let log = write.log, let dot = write.ownCommit, dot != last.commit {
            effects.append(.requestAck(log, through: dot.sequence, write.level))
        }
        return effects
    }

    package func status(of write: PendingWrite) -> Status {
        var replicas: [NodeID: ReplicaRole] = [:]
        if let log = write.log, let dot = write.ownCommit {
            for (node, ack) in acksByLog[log] ?? [:] where ack.range.contains(dot.sequence) {
                replicas[node] = ack.role
            }
        }
        for (node, pass) in passes[write.scope] ?? [:] where pass.covers(write) {
            replicas[node] = pass.role
        }
        let isMet: Bool =
            switch write.level {
            case .local: true
            case .site(let count): replicas.values.count(where: \.isSameSite) + 1 >= count
            case .central: isCentral || replicas.values.contains(where: \.isCentral)
            case .delivered: replicas.values.contains(where: \.isAddressee)
            }
        return Status(holders: [own] + replicas.keys.sorted(), isMet: isMet)
    }

    /// When the first waiting write times out. This visits all of them.
    package var nextDeadline: Instant? { waiting.values.joined().lazy.map(\.deadline).min() }

    /// Whether a write waits for an ack of a log.
    package func isWaiting(
        _ log: LogName, through: UInt64 = .max, for level: AckLevel? = nil
    ) -> Bool {
        waiting[log.scope]?.contains { write in
            guard let dot = write.ownCommit else { return false }
            return dot.author == log.author && dot.sequence <= through
                && write.level == level ?? write.level
        } ?? false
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
            acksByLog = acksByLog.filter { isWaiting($0.key) }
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
        let completions: [Effect] = completeWrites(in: log.scope) { write in
            write.ownCommit.map { $0.sequence <= merged.through } ?? false
        }
        // The replica has passed these writes without getting their commits whole.
        let skipped: [PendingWrite] = (waiting[log.scope] ?? []).filter { write in
            write.log == log && write.ownCommit.map { $0.sequence <= merged.after } == true
        }
        return Self.barriers(for: skipped) + completions
    }

    /// Records that a barrier has passed.
    ///
    /// - Parameter link: the number of the link on which the replica's replies arrived.
    package mutating func receive(
        _ pass: Barrier.Pass, of scope: Scope, from role: ReplicaRole, via link: UInt64
    ) -> [Effect] {
        if passes[scope] == nil, passes.count >= Self.scopesMax {
            passes = passes.filter { waiting[$0.key] != nil }
        }
        if passes[scope]?[pass.holder].map({ $0.asOf > pass.asOf }) == true { return [] }
        passes[scope, default: [:]][pass.holder] = Pass(
            asOf: pass.asOf, role: role, link: link,
            wasIncomplete: pass.condition.hasHoles || !pass.condition.isFilled)
        return completeWrites(in: scope) { $0.since < pass.asOf }
    }

    /// Discards the acks of a server that has returned, perhaps with another disk.
    package mutating func forget(_ node: NodeID) {
        for log in acksByLog.keys { acksByLog[log]?[node] = nil }
    }

    /// Discards the passes of a link that has ended, because their replica may be gone.
    package mutating func forgetPasses(via link: UInt64) {
        for (scope, all) in passes where all.values.contains(where: { $0.link == link }) {
            passes[scope] = all.filter { $0.value.link != link }
        }
    }

    /// Completes those of the candidates that have reached their level, or have timed out by `now`.
    private mutating func completeWrites(
        in scope: Scope, now: Instant? = nil, isCandidate: (PendingWrite) -> Bool
    ) -> [Effect] {
        guard var writes = waiting.removeValue(forKey: scope) else { return [] }
        var effects: [Effect] = []
        var levels: Set<AckLevel> = []
        writes.removeAll { write in
            guard isCandidate(write) else { return false }
            let current: Status = status(of: write)
            guard current.isMet || now.map({ write.deadline <= $0 }) == true else { return false }
            effects.append(.complete(write.number, current))
            levels.insert(write.level)
            return true
        }
        waitingCount -= effects.count
        for level in levels where !writes.contains(where: { $0.level == level }) {
            requested[Group(scope: scope, level: level)] = nil
        }
        if !writes.isEmpty { waiting[scope] = writes }
        return effects
    }

    /// Completes the writes that have timed out, and repeats the requests of the others.
    package mutating func tick(now: Instant) -> [Effect] {
        if waiting.isEmpty { return [] }
        var effects: [Effect] = []
        for scope in waiting.keys.sorted() {
            effects += completeWrites(in: scope, now: now) { $0.deadline <= now }
        }
        for group in requested.filter({ $0.value.repeatAt <= now }).keys.sorted() {
            requested[group]?.repeatAt = now.advanced(by: Self.retryInterval)
            let slow: [PendingWrite] = (waiting[group.scope] ?? []).filter {
                $0.level == group.level
                    && ($0.ownCommit == nil || $0.since.advanced(by: Self.retryInterval) <= now)
            }
            effects += Self.barriers(for: slow)
            if let last = slow.last(where: { $0.ownCommit != nil }), let log = last.log,
                let dot = last.ownCommit
            {
                effects.append(.requestAck(log, through: dot.sequence, group.level))
            }
        }
        return effects
    }

    /// Returns one request for each level among some writes of one scope.
    private static func barriers(for writes: [PendingWrite]) -> [Effect] {
        guard let scope = writes.first?.scope else { return [] }
        let latest = Dictionary(writes.map { ($0.level, $0.since) }, uniquingKeysWith: max)
        return latest.sorted { $0.key < $1.key }.map { .requestBarrier(scope, since: $1, $0) }
    }
}
