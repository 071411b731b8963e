// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Finds this node's records that another node may have superseded without having seen them.
///
/// A log is *forked* if it has two different records at one sequence number, as after a disk
/// rollback. A version vector holds only sequence numbers, so a write supersedes both records even
/// if its writer saw just one. Such records stay superseded, but are archived for the operator.
struct ForkLosses {
    private enum Phase { case idle, readingHistory, readingKeys }

    /// The maximum number of headers per log that are sent in response to one message.
    private static let probesMax: Int = 32

    private var forked: Set<LogName> = []
    /// Superseded records of this node's forked logs.
    var suspects: [LogName: [HeldVersion]] = [:]
    private var phase: Phase = .idle
    private var probes: [LogName: [UInt64]] = [:]

    /// Call this when another node's record has superseded one of this node.
    ///
    /// Anti-entropy cannot detect a fork if both branches are fully superseded. So this queues the
    /// commit header of `ownVersion` for the peer, to compare with its copy. It skips that if the
    /// successor was just written, or if this node has closed the log with a signed summary.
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

    /// Call this after each message from a peer. It adds the queued headers to the replies.
    ///
    /// If the message revealed a fork in a log of this node, `resume` will search that log. If bare
    /// headers revealed a fork in another log, the peer is comparing copies and is sent the proof.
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

    /// Advances one phase: read the superseded records of the forked logs, read the live versions
    /// of their keys, then archive the lost ones. Returns what to load next, or nil at the end.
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
        let forkFound: UInt64 = (try? reader.varint()) ?? now
        var archived: Set<UInt64> = []
        while let sequence = try? reader.varint() { archived.insert(sequence) }
        let lost: [HeldVersion] = suspects[log, default: []].filter {
            Self.isLost($0, of: log, forkFound: forkFound, in: work)
                && archived.insert($0.dot.sequence).inserted
        }
        guard !lost.isEmpty || work.metadata(Self.metadataKey(of: log)) == nil else { return }
        DiscardArchive.add(lost, of: log.scope, context: context, in: &work)
        var writer: WireWriter = WireWriter()
        for number in [forkFound] + archived.sorted() { writer.varint(number) }
        work.setMetadata(Self.metadataKey(of: log), to: writer.bytes)
    }

    /// Whether another node may have superseded a version without seeing it, and this node has not
    /// rewritten the key since. A successor may have seen only the other branch in two cases:
    ///
    /// - The version is at or past the fork point, and the successor predates `forkFoundAt`.
    /// - The successor has the older timestamp. This counts anywhere in the log, because the fork
    ///   may start earlier than is known.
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
