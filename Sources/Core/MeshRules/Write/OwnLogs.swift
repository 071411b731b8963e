// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Decides which of this node's earlier logs in a scope a new log continues.
///
/// Whenever the node may have lost writes, the node starts a new log (a *generation*). To keep
/// version vectors short, the first commit lists earlier logs, the *lineage*. Suppose that log C
/// has the lineage `[A: 12, B: 7]`. A write in C then implicitly supersedes the key's versions
/// among A's first 12 and B's first 7 records. So this node must have seen all 19 records.
///
/// A lineage has a maximum length. A finished lineage is recorded in a *summary* commit, after
/// which its logs can be deleted once they have no live record. See the article `Lineages`.
struct OwnLogs {
    struct LineageChoice {
        let inherited: [LineageEntry]
        let toSummarise: [[LineageEntry]]
    }

    private let author: Author
    private let scope: Scope

    init(of author: Author, in scope: Scope) {
        self.author = author
        self.scope = scope
    }

    /// Chooses the longest open lineage that is intact and shorter than `lengthMax`. A lineage is
    /// *open* until a log continues it or a summary records it. An empty lineage is always safe,
    /// because each write then lists the superseded versions explicitly.
    ///
    /// If the new log brings the chosen lineage to `lengthMax`, the other open lineages get
    /// summaries. The chosen lineage cannot get a summary yet, because the new log is still
    /// growing.
    func chooseLineage(lengthMax: Int, in work: Workspace) -> LineageChoice {
        let open: [[LineageEntry]] = nodeLogs(in: work).openLineages(except: author.generation)
        let chosen: [LineageEntry] =
            open.first { $0.count < lengthMax && isStoredIntact($0, in: work) } ?? []
        let others: [[LineageEntry]] =
            chosen.count + 1 == lengthMax
            ? open.filter { $0 != chosen && 2...CommitHeader.inheritsMax ~= $0.count } : []
        return LineageChoice(
            inherited: chosen,
            toSummarise: Array(others.prefix(RuleLimits.summariesPerGenerationMax)))
    }

    /// Whether the generation's log or lineage includes a record that this node cannot read,
    /// because it is corrupt or another machine wrote it.
    func coversLostRecord(in work: Workspace) -> Bool {
        let nodeLogs: NodeLogs = nodeLogs(in: work)
        if nodeLogs.isIntact && work.corruption.isEmpty { return false }
        guard let current = nodeLogs.heads[author.generation] else { return false }
        if intactEnd(of: author.generation, head: current, in: work) < current.frontier {
            return true
        }
        return current.lineage.contains { entry in
            guard let head = nodeLogs.heads[entry.generation] else { return false }
            return entry.through > intactEnd(of: entry.generation, head: head, in: work)
                && entry.through <= head.frontier
        }
    }

    private func isStoredIntact(_ lineage: [LineageEntry], in work: Workspace) -> Bool {
        lineage.allSatisfy { entry in
            let head: LogHead = work.head(log(of: entry.generation))
            return entry.generation != author.generation
                && entry.through <= intactEnd(of: entry.generation, head: head, in: work)
        }
    }

    /// The last sequence number of a log before any fork or corrupt record.
    private func intactEnd(of generation: WriterGeneration, head: LogHead, in work: Workspace)
        -> UInt64
    {
        let log: LogName = self.log(of: generation)
        // Corruption that this transaction's reads found is not yet recorded in the log's head.
        let corrupt: UInt64? = work.corruption.compactMap { item -> UInt64? in
            switch item {
            case .record(log, let sequence): max(sequence, 1)
            case .commit(log, let range): max(range.lowerBound, 1)
            default: nil
            }
        }.min()
        let first: UInt64 = min(head.forkStart ?? .max, head.firstCorrupt ?? .max, corrupt ?? .max)
        return min(head.frontier, first - 1)
    }

    private func nodeLogs(in work: Workspace) -> NodeLogs {
        work.nodeLogs(NodeLogsID(scope: scope, node: author.node))
    }

    private func log(of generation: WriterGeneration) -> LogName {
        LogName(scope: scope, author: Author(node: author.node, generation: generation))
    }
}
