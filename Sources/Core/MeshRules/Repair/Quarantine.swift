// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Removes corrupt rows, and marks them to be fetched again from a peer.
///
/// A commit's signature covers the Merkle root of all its record hashes. To verify the intact
/// records, a peer therefore needs the hash of the corrupt record too. `LeafParity` can often
/// recover that hash. If the hash or the commit itself is lost, the intact records are marked
/// *unsigned*. They stay readable locally, but cannot be replicated until the commit is refetched.
struct Quarantine {
    struct Outcome {
        /// Whether records with unknown keys were lost. The change feed cannot report such a loss.
        var invalidatesCursors = false
        /// The first sequence number of each removed commit that this node had signed.
        var ownLostCommits: [LogName: Set<UInt64>] = [:]
    }

    private let corruption: Set<CorruptItem>

    init(_ corruption: Set<CorruptItem>) { self.corruption = corruption }

    func add(to reads: inout ReadSet) {
        for item in corruption {
            switch item {
            case .record(let log, let sequence):
                reads.commits[log, default: []].append(sequence...sequence)
            case .commit(let log, let range): reads.commits[log, default: []].append(range)
            case .head(let log):
                reads.lastCommits.insert(log)
                reads.commits[log, default: []].append(1...1)  // The first commit has the lineage.
                reads.logsByNode.insert(NodeLogsID(scope: log.scope, node: log.author.node))
            case .row: break
            }
        }
    }

    func includesLogHead(of author: Author) -> Bool {
        corruption.contains {
            if case .head(let log) = $0 { return log.author == author }
            return false
        }
    }

    func apply(in work: inout Workspace, context: RuleContext) -> Outcome {
        var outcome = Outcome()
        work.counts.corrupt += corruption.count
        for case .head(let log) in corruption {
            guard let last = work.lastCommit(of: log) else {
                work.change(.removeLog(log))
                continue
            }
            // Rebuild the head from the last commit. Peers will report if the log went further.
            var head = work.head(log).ending(with: last.header, in: context.mesh)
            let first = work.commits(of: log, overlapping: 1...1).first?.header
            (head.lineage, head.hasFirstCommit) = (first?.inherits ?? [], first != nil)
            work.setHead(log, head, header: last.header, signature: last.signature)
        }
        for case .row(let number) in corruption { work.change(.removeCorrupt(row: number)) }
        for case .commit(let log, let range) in corruption {
            // The commit may have been reported twice, and repaired in between.
            let stored = work.commits(of: log, overlapping: range).first {
                $0.header.first == range.lowerBound
            }
            if let stored, stored.matchesSignedRoot,
                stored.header.isSigned(stored.signature, in: context.mesh)
            {
                continue
            }
            work.change(.removeCommit(log, first: range.lowerBound))
            work.change(.markUnsigned(log, range))
            if log.author.node == context.node {
                outcome.ownLostCommits[log, default: []].insert(range.lowerBound)
            }
        }
        var corrupt: [LogName: Set<UInt64>] = [:]
        for case .record(let log, let sequence) in corruption {
            corrupt[log, default: []].insert(sequence)
        }
        for (log, sequences) in corrupt {
            removeRecords(log, sequences, in: &work, outcome: &outcome)
        }
        return outcome
    }

    private func removeRecords(
        _ log: LogName, _ sequences: Set<UInt64>, in work: inout Workspace, outcome: inout Outcome
    ) {
        var withoutCommit = sequences
        for commit in work.commits(of: log, overlapping: 1...Dot.sequenceMax) {
            let corrupt = sequences.filter(commit.header.range.contains)
            if !corrupt.isEmpty { removeRecords(corrupt, of: commit, in: &work, outcome: &outcome) }
            withoutCommit.subtract(corrupt)
        }
        for sequence in withoutCommit {
            work.remove(log, sequence)
            work.change(.markMissing(log, sequence))
        }
        if !withoutCommit.isEmpty { outcome.invalidatesCursors = true }
    }

    /// Replaces corrupt records with their hashes in the Merkle proof. Live records are refetched.
    private func removeRecords(
        _ corrupt: Set<UInt64>, of commit: StoredCommit, in work: inout Workspace,
        outcome: inout Outcome
    ) {
        let (log, hashes) = (commit.header.log, commit.verifiedHashes)
        var (rows, removedHashes, isProofLost) = (commit.rows, [Int: Digest](), false)
        for sequence in corrupt.sorted() {
            let (row, offset) = (rows[sequence], commit.header.offset(of: sequence))
            let hash = hashes?[offset] ?? row.flatMap { $0.isHashTrusted ? $0.id : nil }
            // The record's bytes are intact. Only the key or hash stored with them is corrupt.
            if let row, row.isIntact, row.id == hash {
                work.change(.repairHash(log, sequence, row.id))
                continue
            }
            if row != nil {
                work.remove(log, sequence)
            } else if commit.proof.present[offset] {
                // The record's key is unknown, so the feed cannot report its removal.
                outcome.invalidatesCursors = true
            }
            let mayBeLive: Bool = row?.isLive ?? true
            if mayBeLive { work.change(.markMissing(log, sequence)) }
            rows[sequence] = nil
            guard commit.proof.present[offset] else { continue }
            if let hash { removedHashes[offset] = hash } else { isProofLost = true }
        }
        if isProofLost {
            // The other records stay readable until a peer sends their proof again.
            work.removeCommit(commit.header)
            work.change(.markUnsigned(log, commit.header.range))
        } else if !removedHashes.isEmpty {
            work.storeCommit(
                commit.header, commit.signature, proof: commit.proof.dropping(removedHashes),
                parity: commit.parity.dropping(removedHashes), rows: rows)
        }
    }
}

extension StoredCommit {
    /// Whether all rows that the proof lists are present, and their hashes give the signed root.
    fileprivate var matchesSignedRoot: Bool {
        let hashes = rowHashes { _ in true }
        return hashes.count == proof.presentCount && leadsToRoot(hashes)
    }

    /// The hashes of the records that the proof lists, by offset, including those recovered from
    /// the parity. It is nil if too many are lost.
    fileprivate var verifiedHashes: [Int: Digest]? {
        if header.count == 1 { return [0: header.root] }
        // A row with a corrupt hash may have intact bytes. Try all rows, then only trusted rows.
        return [rowHashes { _ in true }, rowHashes(where: \.isHashTrusted)].lazy
            .map { parity.ids(of: proof.presentOffsets, known: $0) }
            .first(where: leadsToRoot)
    }

    private func rowHashes(where isKnown: (Row) -> Bool) -> [Int: Digest] {
        var hashes: [Int: Digest] = [:]
        for offset in proof.presentOffsets {
            guard let row = rows[header.sequence(at: offset)], isKnown(row) else { continue }
            hashes[offset] = row.id
        }
        return hashes
    }

    private func leadsToRoot(_ hashes: [Int: Digest]) -> Bool {
        proof.root(present: proof.presentOffsets.compactMap { hashes[$0] }) == header.root
    }
}
