// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Finds this node's records that another node may have superseded without having seen them.
///
/// A version vector names sequence numbers, so it covers both branches of a forked log, and nothing
/// says which one its writer saw. The doubtful records are archived, and stay superseded.
struct ForkLosses {
    private enum Phase { case idle, readingHistory, readingKeys }

    /// The maximum number of headers per log that are sent in response to one message.
    private static let probesMax: Int = 32

    /// This node's logs in which this transaction has detected a fork.
    private var forked: Set<LogName> = []
    /// Superseded records of this node's forked logs.
    var suspects: [LogName: [HeldVersion]] = [:]
    private var phase: Phase = .idle
    private var probes: [LogName: [UInt64]] = [:]

    /// Notes that another node's record has superseded one of this node.
    ///
    /// Anti-entropy cannot detect a fork whose branches are both fully superseded. So unless the
    /// successor was just written, its sender is sent the old record's header as a *probe*.
    mutating func note(
        _ own: HeldVersion, of scope: Scope, replacedBy new: HeldVersion, now: UInt64,
        in work: Workspace
    ) {
        if scope.isBuiltIn { return }
        let log: LogName = LogName(scope: scope, author: own.dot.author)
        if work.head(log).forksAt != nil { suspects[log, default: []].append(own) }
        let written: UInt64 = new.record.stamp.milliseconds
        let isFresh: Bool =
            new.record.stamp > own.record.stamp
            && max(now, written) - min(now, written) <= ClockJumpDetector.millisecondsMax
        if !isFresh, !work.generations(in: scope).isSummarised(log.author, through: 1) {
            probes[log, default: []].append(own.dot.sequence)
        }
    }

    /// Adds the probes to a message's outcome, or the proof of a fork that a peer's probe revealed.
    mutating func finish(_ message: CommitsMessage, at node: NodeID, outcome: inout IngestOutcome) {
        if outcome.isFork, message.author.node == node {
            forked.insert(message.log)
        } else if outcome.isFork, message.commits.allSatisfy(\.records.isEmpty) {
            outcome.evidence.append(.evidence(message.scope, message.author))
        }
        if probes.isEmpty { return }
        for (log, sequences) in probes.sorted(by: { $0.key < $1.key }) {
            outcome.evidence.append(
                .commits(
                    log.scope, log.author, holding: sequences.sorted().suffix(Self.probesMax),
                    withRecords: false))
        }
        probes = [:]
    }

    /// Returns what the next call reads, or nil at the end.
    mutating func resume(_ context: RuleContext, now: UInt64, in work: inout Workspace) -> ReadSet?
    {
        if forked.isEmpty, suspects.isEmpty { return nil }
        var reads: ReadSet = ReadSet()
        switch phase {
        case .idle:
            reads.superseded = Set(forked.map { LogFamilyID(scope: $0.scope, node: context.node) })
            phase = .readingHistory
        case .readingHistory:
            let history: [ScopedVersion] = work.superseded.values.flatMap(\.self)
            for log in forked {
                suspects[log, default: []] += history.filter { $0.log == log }.map(\.held)
            }
            for (log, versions) in suspects {
                reads.metadata.formUnion([DiscardArchive.metadataKey, Self.metadataKey(of: log)])
                for held in versions {
                    reads.add(keyOf: ScopedVersion(scope: log.scope, held: held))
                }
            }
            phase = .readingKeys
        case .readingKeys:
            for log in suspects.keys.sorted() { archive(log, context, now: now, in: &work) }
            self = ForkLosses()
            return nil
        }
        return reads
    }

    /// The key that stores when a log's fork was found, and which of its records are archived.
    private static func metadataKey(of log: LogName) -> String {
        "forked/\(log.scope)/\(log.author.generation.value)"
    }

    private func archive(
        _ log: LogName, _ context: RuleContext, now: UInt64, in work: inout Workspace
    ) {
        var reader: WireReader = WireReader(work.metadata(Self.metadataKey(of: log)) ?? [])
        let found: UInt64 = (try? reader.varint()) ?? now
        var archived: Set<UInt64> = []
        while let sequence = try? reader.varint() { archived.insert(sequence) }
        let lost: [HeldVersion] = suspects[log, default: []].filter {
            Self.isLost($0, of: log, forkFound: found, in: work)
                && archived.insert($0.dot.sequence).inserted
        }
        guard !lost.isEmpty || work.metadata(Self.metadataKey(of: log)) == nil else { return }
        DiscardArchive.add(lost, of: log.scope, context: context, in: &work)
        var writer: WireWriter = WireWriter()
        for number in [found] + archived.sorted() { writer.varint(number) }
        work.setMetadata(Self.metadataKey(of: log), to: writer.bytes)
    }

    /// Whether another node may have superseded a record unseen. The branches may diverge before
    /// the first known contradiction; there, only a successor with an older timestamp reveals it.
    private static func isLost(
        _ held: HeldVersion, of log: LogName, forkFound: UInt64, in work: Workspace
    ) -> Bool {
        let successors: [HeldVersion] = work.live(held.record.key, in: log.scope).filter {
            $0.record.part.isEmpty || $0.record.part == held.record.part
        }
        let isRewritten: Bool = successors.contains {
            $0.dot.author.node == log.author.node && $0.record.stamp >= held.record.stamp
        }
        let isOnBranch: Bool = held.dot.sequence >= work.head(log).forksAt ?? .max
        return !isRewritten
            && successors.contains {
                $0.version.supersedes(held.version, generations: work.generations(in: log.scope))
                    && $0.dot.author.node != log.author.node
                    && ($0.record.stamp < held.record.stamp
                        || (isOnBranch && $0.record.stamp.milliseconds <= forkFound))
            }
    }
}
