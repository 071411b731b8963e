// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Decides which of this node's earlier logs in a scope a new log continues.
///
/// The node begins a writer generation, with a new log, whenever it may have lost writes. To keep
/// version vectors short, the log's first commit lists a *lineage* of earlier generations. If c
/// inherits `[a: 12, b: 7]`, its writes supersede versions among a's first 12 and b's first 7
/// records without naming them. That is safe only if this node has seen all those records.
///
/// A lineage has a maximum length. A finished one is recorded in a *summary* commit, so that its
/// logs can be deleted once they have no live record. See the article `Lineages`.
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

    /// Chooses the longest lineage that is stored intact, has room, and is open (neither continued
    /// nor summarised). Inheriting nothing is always correct, because each write's version vector
    /// then names what it supersedes.
    ///
    /// A generation that brings its lineage to `lengthMax` also summarises the other open lineages.
    /// It cannot summarise its own, because its log is still growing.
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
