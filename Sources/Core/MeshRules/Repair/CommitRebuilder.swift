// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Reconstructs this node's own corrupt commits from their records.
///
/// Peers accept records only with a signed commit, and a commit may be corrupted before any peer
/// has a copy. The next commit in the log holds the hash of the lost header. We sign a rebuilt
/// header only if it leads to that hash, which proves that it equals the original. Ed25519 is
/// deterministic, so the signature is identical too.
struct CommitRebuilder {
    private enum Phase {
        /// Waits for the commits on both sides of the lost ones.
        case findingGaps
        /// Waits for the records in the gaps.
        case signing([LogName: [Gap]])
    }

    private let corruptCommits: [LogName: Set<UInt64>]
    private let context: RuleContext
    private var phase = Phase.findingGaps

    /// - Parameter corruptCommits: The first sequence number of each commit to rebuild.
    init(_ corruptCommits: [LogName: Set<UInt64>], _ context: RuleContext) {
        self.corruptCommits = corruptCommits
        self.context = context
    }

    var initialReads: ReadSet {
        var reads = ReadSet()
        for (log, sequences) in corruptCommits {
            reads.commitGaps[log] = sequences
            reads.logsByNode.insert(NodeLogsID(scope: log.scope, node: log.author.node))
        }
        return reads
    }

    /// Runs the current phase. Returns what the next one reads, or nil when the job is done.
    mutating func resume(in work: inout Workspace) -> ReadSet? {
        switch phase {
        case .findingGaps: return findGaps(in: work)
        case .signing(let gaps):
            sign(gaps, in: &work)
            return nil
        }
    }

    private mutating func findGaps(in work: Workspace) -> ReadSet? {
        var reads = ReadSet()
        var gaps: [LogName: [Gap]] = [:]
        for (log, commitGaps) in work.commitGaps {
            for adjacent in commitGaps {
                guard let gap = Gap(adjacent),
                    gaps[log]?.contains(where: { $0.range == gap.range }) != true
                else { continue }
                gaps[log, default: []].append(gap)
                reads.records[log, default: []].append(gap.range)
            }
            reads.logsByNode.insert(NodeLogsID(scope: log.scope, node: log.author.node))
            if let name = SystemNamespaces.policyKey(of: log.scope.namespace) {
                reads.keys.insert(name)
            }
        }
        phase = .signing(gaps)
        return gaps.isEmpty ? nil : reads
    }

    private func sign(_ gaps: [LogName: [Gap]], in work: inout Workspace) {
        for (log, gaps) in gaps.sorted(by: { $0.key < $1.key }) {
            for gap in gaps {
                for header in headers(of: log, in: gap, &work) {
                    let signature = context.key.sign(header.encoded, for: .commit, in: context.mesh)
                    let proof = CommitProof(allPresent: header.count)
                    let recordHashes = work.records(of: log, in: header.range).map(\.version.id)
                    let parity = LeafParity(of: recordHashes, count: header.count)
                    work.change(.storeCommit(header, signature, proof, parity))
                    work.change(.markRepaired(log, header.range))
                    work.counts.signatures += 1
                    work.counts.commitsRebuilt += 1
                }
            }
        }
    }

    /// Rebuilds the headers in a gap. Returns none unless they chain to the commit after it.
    ///
    /// The records do not reveal a header's policy, its lineage or where each commit ended. So this
    /// tries the plausible combinations until the hash matches.
    private func headers(of log: LogName, in gap: Gap, _ work: inout Workspace) -> [CommitHeader] {
        let recordHashes = work.records(of: log, in: gap.range).map(\.version.id)
        guard recordHashes.count == gap.range.count else { return [] }
        let knownPolicies = work.policies(of: log.scope.namespace, root: context.root).map(\.id)
        let candidateLineages = gap.before == nil ? candidateLineages(of: log, in: work) : [[]]
        for policy in [gap.after.policy] + knownPolicies {
            for lineage in candidateLineages {
                var search = HeaderSearch(
                    log: log, policy: policy, lineage: lineage, targetHash: gap.after.previous,
                    mesh: context.mesh)
                let previous = gap.before?.id(in: context.mesh) ?? .zero
                if let rebuilt = search.oneCommitPerRecord(
                    of: recordHashes, from: gap.range.lowerBound, previous)
                    ?? search.headers(of: recordHashes[...], from: gap.range.lowerBound, previous)
                {
                    return rebuilt
                }
            }
        }
        return []
    }

    /// Guesses the *lineage* in a log's lost first commit. The lineage lists the earlier logs of
    /// this node that the log follows. For a log C, the guesses are:
    ///
    /// 1. The lineage in C's loaded `LogHead`.
    /// 2. A prefix of a later log's lineage. If D lists `[A, B, C]`, then C listed `[A, B]`.
    /// 3. The empty list.
    /// 4. Chains of logs that have no known successor, because C may have been the successor.
    ///    Only a limited number of chains are tried.
    private func candidateLineages(of log: LogName, in work: Workspace) -> [[LineageEntry]] {
        let nodeLogs = work.nodeLogs(NodeLogsID(scope: log.scope, node: log.author.node))
        let generation = log.author.generation
        let fromDescendant = nodeLogs.heads.all.sorted { $0.key < $1.key }.lazy.map(\.value.lineage)
            .first { $0.contains { $0.generation == generation } }?.prefix {
                $0.generation != generation
            }
        return [work.head(log).lineage, Array(fromDescendant ?? []), []]
            + nodeLogs.openLineages(except: generation).prefix(RuleLimits.summariesPerGenerationMax)
    }
}

/// Searches for the division of records into commits whose last header has `targetHash`.
private struct HeaderSearch {
    let log: LogName
    let policy: PolicyID
    let lineage: [LineageEntry]
    let targetHash: Digest
    let mesh: MeshID
    /// Bounds the search, because the number of divisions is exponential.
    var attemptsLeft: Int = 256

    /// Tries one commit per record, the usual case, which `headers` would reach last.
    func oneCommitPerRecord(of recordHashes: [Digest], from first: UInt64, _ previous: Digest)
        -> [CommitHeader]?
    {
        var previous = previous
        let headers = zip(first..., recordHashes).map { sequence, id in
            let header = header(of: [id], from: sequence, previous)
            previous = header.id(in: mesh)
            return header
        }
        return previous == targetHash ? headers : nil
    }

    private func header(of recordHashes: [Digest], from first: UInt64, _ previous: Digest)
        -> CommitHeader
    {
        CommitHeader(
            scope: log.scope, author: log.author, first: first, count: recordHashes.count,
            previous: previous, root: CommitProof.root(of: recordHashes), policy: policy,
            inherits: first == 1 ? lineage : [])
    }

    /// Tries all the records as one commit. Failing that, shortens the first commit and recurses.
    mutating func headers(
        of recordHashes: ArraySlice<Digest>, from first: UInt64, _ previous: Digest
    ) -> [CommitHeader]? {
        for count in stride(from: recordHashes.count, to: 0, by: -1) where attemptsLeft > 0 {
            attemptsLeft -= 1
            let header = header(of: Array(recordHashes.prefix(count)), from: first, previous)
            let id = header.id(in: mesh)
            if count == recordHashes.count {
                if id == targetHash { return [header] }
            } else if let rest = headers(
                of: recordHashes.dropFirst(count), from: first + UInt64(count), id)
            {
                return [header] + rest
            }
        }
        return nil
    }
}

/// The sequence numbers of lost commits, with the stored commits on either side.
private struct Gap {
    /// The commit before; nil if the lost one is the first.
    let before: CommitHeader?
    let after: CommitHeader
    let range: ClosedRange<UInt64>

    /// Returns nil if no commit follows, or if more records are missing than fit in one commit.
    init?(_ adjacent: CommitGap) {
        guard let after = adjacent.after, after.first > 1 else { return nil }
        let first = (adjacent.before?.last ?? 0) + 1
        // Bounded: `first < after.first` is checked first, so the subtraction cannot underflow.
        guard first < after.first, after.first - first <= UInt64(CommitHeader.recordsMax) else {
            return nil
        }
        (before, self.after, range) = (adjacent.before, after, first...after.first - 1)
    }
}
