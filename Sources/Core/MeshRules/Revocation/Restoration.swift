// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Undoes the overwrites made by records that a revocation or a fork has removed. For example, if
/// record B superseded record A and B is removed, A becomes live again.
///
/// The store retains superseded records together with their signed commits, so A can be replicated
/// like any other record. If A's commit has been deleted as corrupt in the meantime, the next
/// background integrity scan finds A and fetches the commit again.
struct Restoration {
    private enum Phase {
        /// Waits for the overwritten records, which are the candidates for restoration.
        case collecting
        /// Waits for the live versions of their keys.
        case merging([ScopedVersion])
    }

    private struct ScopedDot: Hashable {
        let scope: Scope
        let dot: Dot
    }

    private let truncatedLogs: Set<LogName>
    private let rewrites: [Rewrite]
    private let context: RuleContext
    private var phase = Phase.collecting
    let initialReads: ReadSet

    /// - Parameters:
    ///   - removed: The sequence numbers whose overwrites are to be undone.
    ///   - changedLineages: Nodes that lost a log's first commit. That commit lists the earlier
    ///     logs that it follows (its lineage), so any of the node's records may be live again.
    ///   - truncatedLogs: Logs whose heads move back to their last remaining commit.
    ///   - rewrites: Records that the transaction writes again next. The last phase also reads
    ///     their keys, which saves a round trip.
    init(
        removed: [LogName: ClosedRange<UInt64>], changedLineages: Set<NodeLogsID>,
        truncatedLogs: Set<LogName>, rewrites: [Rewrite], context: RuleContext
    ) {
        var reads = ReadSet()
        reads.supersededByRange = removed
        reads.supersededOfNode = changedLineages
        reads.lastCommits = truncatedLogs
        reads.logsByNode = Set(
            truncatedLogs.map { NodeLogsID(scope: $0.scope, node: $0.author.node) })
        self.initialReads = reads
        self.truncatedLogs = truncatedLogs
        self.rewrites = rewrites
        self.context = context
    }

    /// Runs the current phase. Returns what the next one reads, or nil when the job is done.
    mutating func resume(in work: inout Workspace) -> ReadSet? {
        switch phase {
        case .collecting: return collect(in: &work)
        case .merging(let candidates):
            let ordered: [ScopedVersion] = candidates.sorted {
                ($0.scope, $0.version.dot) < ($1.scope, $1.version.dot)
            }
            for item in ordered where work.restore(item) { work.counts.recordsRestored += 1 }
            return nil
        }
    }

    /// Moves the heads of the truncated logs back, and requests the keys of the records to restore.
    private mutating func collect(in work: inout Workspace) -> ReadSet? {
        for log in truncatedLogs.sorted() {
            if let last = work.lastCommit(of: log) {
                let head = work.head(log).ending(with: last.header, in: context.mesh)
                work.change(.setHead(log, head, last.header, last.signature))
            } else {
                work.change(.removeLog(log))
            }
        }
        var seen: Set<ScopedDot> = []
        let candidates = (Array(work.supersededByRange.values) + work.supersededOfNode.values)
            .flatMap(\.self).filter {
                seen.insert(ScopedDot(scope: $0.scope, dot: $0.version.dot)).inserted
            }
        var reads = ReadSet()
        for item in candidates { reads.add(keyOf: item) }
        for item in rewrites {
            reads.keys.insert(KeyName(scope: item.scope, key: item.record.key))
            for node in [context.node, item.originalDot.author.node] {
                reads.logsByNode.insert(NodeLogsID(scope: item.scope, node: node))
            }
        }
        phase = .merging(candidates)
        return candidates.isEmpty && rewrites.isEmpty ? nil : reads
    }
}

extension ReadSet {
    /// Asks for what `Workspace.restore` reads.
    mutating func add(keyOf scoped: ScopedVersion) {
        keys.insert(KeyName(scope: scoped.scope, key: scoped.version.record.key))
        for dot in scoped.version.record.context.dots + [scoped.version.dot] {
            logsByNode.insert(NodeLogsID(scope: scoped.scope, node: dot.author.node))
        }
    }
}

extension Workspace {
    /// Makes a superseded record live again. Returns false if a live version still supersedes it.
    mutating func restore(_ candidate: ScopedVersion) -> Bool {
        let live = liveVersions(KeyName(scope: candidate.scope, key: candidate.version.record.key))
        let generations = generations(in: candidate.scope)
        switch Merge.integrate(
            candidate.version.mergeInput, into: live.map(\.mergeInput), generations: generations)
        {
        case .superseded(let winner):
            // Retained records count against a quota for their author and their successor's author.
            let bucket = UndoBucket(candidate.scope, of: candidate.version, by: winner)
            change(.setSuccessor(candidate.log, candidate.version.dot.sequence, by: winner, bucket))
            return false
        case .live(let superseded):
            for old in live where superseded.contains(old.dot) {
                supersede(old, in: candidate.scope, by: candidate.version.dot)
            }
            revive(candidate)
            return true
        }
    }
}
