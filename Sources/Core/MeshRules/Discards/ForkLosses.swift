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
    private static let headersMax: Int = 32

    private var newlyForkedLogs: Set<LogName> = []
    /// Superseded records of this node's forked logs.
    var possiblyLost: [LogName: [RecordVersion]] = [:]
    private var phase: Phase = .idle
    private var headersToSend: [LogName: [UInt64]] = [:]

    /// Call this when another node's record has superseded one that this node wrote.
    ///
    /// Anti-entropy cannot detect a fork if both branches are fully superseded. So this queues the
    /// commit header of `ownVersion` for the peer, to compare with its copy. None is sent for an
    /// ordinary overwrite made just now, or for an old log whose end this node has signed.
    mutating func trackSuperseded(
        _ ownVersion: RecordVersion, of scope: Scope, replacedBy successor: RecordVersion,
        now: UInt64,
        in work: Workspace
    ) {
        if scope.isBuiltIn { return }
        let log: LogName = LogName(scope: scope, author: ownVersion.dot.author)
        if work.head(log).forkStart != nil { possiblyLost[log, default: []].append(ownVersion) }
        let writtenAt: UInt64 = successor.record.stamp.milliseconds
        let wasJustWritten: Bool =
            successor.record.stamp > ownVersion.record.stamp
            && max(now, writtenAt) - min(now, writtenAt) <= ClockJumpDetector.millisecondsMax
        if !wasJustWritten, !work.generations(in: scope).isSummarised(log.author, through: 1) {
            headersToSend[log, default: []].append(ownVersion.dot.sequence)
        }
    }

    /// Call this after each message from a peer. It adds the queued headers to the replies.
    ///
    /// If the message revealed a fork in a log of this node, `resume` will search that log. If it
    /// had only headers and revealed a fork in another node's log, the peer is sent the proof.
    mutating func finish(_ message: CommitsMessage, at node: NodeID, outcome: inout IngestOutcome) {
        if outcome.isFork, message.author.node == node {
            newlyForkedLogs.insert(message.log)
        } else if outcome.isFork, message.commits.allSatisfy(\.records.isEmpty) {
            outcome.replies.append(.evidence(message.scope, message.author))
        }
        if headersToSend.isEmpty { return }
        for (log, sequences) in headersToSend.sorted(by: { $0.key < $1.key }) {
            outcome.replies.append(
                .commits(
                    log.scope, log.author, containing: sequences.sorted().suffix(Self.headersMax),
                    withRecords: false))
        }
        headersToSend = [:]
    }

    /// Advances one phase: read the superseded records of the forked logs, read the live versions
    /// of their keys, then archive the lost ones. Returns what to load next, or nil at the end.
    mutating func resume(_ context: RuleContext, now: UInt64, in work: inout Workspace) -> ReadSet?
    {
        if newlyForkedLogs.isEmpty, possiblyLost.isEmpty { return nil }
        var reads: ReadSet = ReadSet()
        switch phase {
        case .idle:
            reads.supersededOfNode = Set(
                newlyForkedLogs.map { NodeLogsID(scope: $0.scope, node: context.node) })
            phase = .readingHistory
        case .readingHistory:
            let history: [ScopedVersion] = work.supersededOfNode.values.flatMap(\.self)
            for log in newlyForkedLogs {
                possiblyLost[log, default: []] += history.filter { $0.log == log }.map(\.version)
            }
            for (log, versions) in possiblyLost {
                reads.metadata.formUnion([DiscardArchive.metadataKey, Self.metadataKey(of: log)])
                for version in versions {
                    reads.add(keyOf: ScopedVersion(scope: log.scope, version: version))
                }
            }
            phase = .readingKeys
        case .readingKeys:
            for log in possiblyLost.keys.sorted() { archive(log, context, now: now, in: &work) }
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
        let forkFoundAt: UInt64 = (try? reader.varint()) ?? now
        var archived: Set<UInt64> = []
        while let sequence = try? reader.varint() { archived.insert(sequence) }
        let lost: [RecordVersion] = possiblyLost[log, default: []].filter {
            Self.isLost($0, of: log, forkFoundAt: forkFoundAt, in: work)
                && archived.insert($0.dot.sequence).inserted
        }
        guard !lost.isEmpty || work.metadata(Self.metadataKey(of: log)) == nil else { return }
        DiscardArchive.add(lost, of: log.scope, context: context, in: &work)
        var writer: WireWriter = WireWriter()
        for number in [forkFoundAt] + archived.sorted() { writer.varint(number) }
        work.setMetadata(Self.metadataKey(of: log), to: writer.bytes)
    }

    /// Whether another node may have superseded a version without seeing it, and this node has not
    /// rewritten the key since. A successor may have seen only the other branch in two cases:
    ///
    /// - The version is at or past the fork point, and the successor predates `forkFoundAt`.
    /// - The successor has the older timestamp. This counts anywhere in the log, because the fork
    ///   may start earlier than is known.
    private static func isLost(
        _ version: RecordVersion, of log: LogName, forkFoundAt: UInt64, in work: Workspace
    ) -> Bool {
        let successors: [RecordVersion] = work.liveVersions(version.record.key, in: log.scope)
            .filter {
                $0.record.part.isEmpty || $0.record.part == version.record.part
            }
        let isRewritten: Bool = successors.contains {
            $0.dot.author.node == log.author.node && $0.record.stamp >= version.record.stamp
        }
        let isAfterForkPoint: Bool = version.dot.sequence >= work.head(log).forkStart ?? .max
        return !isRewritten
            && successors.contains {
                $0.mergeInput.supersedes(
                    version.mergeInput, generations: work.generations(in: log.scope))
                    && $0.dot.author.node != log.author.node
                    && ($0.record.stamp < version.record.stamp
                        || (isAfterForkPoint && $0.record.stamp.milliseconds <= forkFoundAt))
            }
    }
}
