// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Finds this node's records that another node may have overwritten without having seen them.
///
/// Suppose server A writes record 5, has its disk rolled back, and writes a different record 5. A's
/// log has now *forked*. Server B sees one of the two records and overwrites it. B's version vector
/// says only "A up to 5", so B's write supersedes both records. The unseen record stays superseded,
/// but A archives it so that an operator can recover it.
struct ForkLosses {
    private enum Phase { case idle, readingHistory, readingKeys }

    /// The maximum number of headers per log that are sent in response to one message.
    private static let headersMax: Int = 32

    private var newlyForkedLogs: Set<LogName> = []
    /// Superseded records of this node's forked logs.
    var possiblyLost: [LogName: [RecordVersion]] = [:]
    private var phase: Phase = .idle
    private var headersToSend: [LogName: [UInt64]] = [:]

    /// Call this when another node's record has superseded a record that this node wrote.
    ///
    /// Anti-entropy cannot detect a fork once both branches are superseded. We therefore send the
    /// commit header of `ownVersion` to the peer, which compares it with the peer's own copy. No
    /// header is sent for an ordinary overwrite made just now, or for an old log awaiting deletion.
    mutating func trackSuperseded(
        _ ownVersion: RecordVersion, of scope: Scope, replacedBy successor: RecordVersion,
        now: UInt64, in work: Workspace
    ) {
        if scope.isBuiltIn { return }
        let log = LogName(scope: scope, author: ownVersion.dot.author)
        if work.head(log).forkStart != nil { possiblyLost[log, default: []].append(ownVersion) }
        let writtenAt: UInt64 = successor.record.stamp.milliseconds
        let wasJustWritten: Bool =
            successor.record.stamp > ownVersion.record.stamp
            && max(now, writtenAt) - min(now, writtenAt) <= ClockJumpDetector.millisecondsMax
        if !wasJustWritten, !work.isMarkedDeletable(log) {
            headersToSend[log, default: []].append(ownVersion.dot.sequence)
        }
    }

    /// Adds the queued headers to the replies. Call this after each message from a peer.
    ///
    /// If the message revealed a fork in our own log, the log is queued for `resume` to search. If
    /// a header-only message revealed a fork in another log, we reply with the conflicting headers.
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
        var reads = ReadSet()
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
        var reader = WireReader(work.metadata(Self.metadataKey(of: log)) ?? [])
        let forkFoundAt: UInt64 = (try? reader.varint()) ?? now
        var archived: Set<UInt64> = []
        while let sequence = try? reader.varint() { archived.insert(sequence) }
        let newlyLost: [RecordVersion] = possiblyLost[log, default: []].filter {
            Self.isLost($0, of: log, forkFoundAt: forkFoundAt, in: work)
                && archived.insert($0.dot.sequence).inserted
        }
        let isNewFork: Bool = work.metadata(Self.metadataKey(of: log)) == nil
        guard !newlyLost.isEmpty || isNewFork else { return }
        DiscardArchive.add(newlyLost, of: log.scope, context: context, in: &work)
        var writer = WireWriter()
        for number in [forkFoundAt] + archived.sorted() { writer.varint(number) }
        work.setMetadata(Self.metadataKey(of: log), to: writer.bytes)
    }

    /// Whether another node may have overwritten `version` without seeing it. Returns false if this
    /// node has written the key again since. An overwrite is suspect in two cases:
    ///
    /// - `version` is in the forked part of the log, and was overwritten before the fork was found.
    /// - The overwrite has an older timestamp than `version`. This test applies to the whole log,
    ///   because the fork may start earlier than we know.
    private static func isLost(
        _ version: RecordVersion, of log: LogName, forkFoundAt: UInt64, in work: Workspace
    ) -> Bool {
        let successors: [RecordVersion] = work.liveVersions(version.record.key, in: log.scope)
            .filter { $0.record.part.isEmpty || $0.record.part == version.record.part }
        let isRewritten: Bool = successors.contains {
            $0.dot.author.node == log.author.node && $0.record.stamp >= version.record.stamp
        }
        if isRewritten { return false }
        let isInForkedPart: Bool = version.dot.sequence >= (work.head(log).forkStart ?? .max)
        return successors.contains { successor in
            let hasOlderStamp: Bool = successor.record.stamp < version.record.stamp
            let predatesDiscovery: Bool = successor.record.stamp.milliseconds <= forkFoundAt
            let isSuspect: Bool = hasOlderStamp || (isInForkedPart && predatesDiscovery)
            guard isSuspect, successor.dot.author.node != log.author.node else { return false }
            return successor.mergeInput.supersedes(
                version.mergeInput, generations: work.generations(in: log.scope))
        }
    }
}
