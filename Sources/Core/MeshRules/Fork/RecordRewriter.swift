// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// A record that this node must write again under a new dot (log and sequence number). Either its
/// signed commit is corrupt, or the log forked and another record with the same dot won.
struct Rewrite {
    let scope: Scope
    let policy: PolicyID
    let originalDot: Dot
    let record: Record
    let merge: MergeKind
    /// If false, the cause is a fork, and another record may have taken the original dot.
    var hasCorruptCommit: Bool = false
}

/// Writes records again, without superseding anything that their clients had not seen.
///
/// An ordinary write implicitly supersedes this node's earlier versions of its key. That would be
/// wrong here: if "price = 1" lost a fork to "price = 2", the two must become concurrent versions.
/// Rewrites therefore go into a *rescue generation*, a new log that is not ordered after the node's
/// earlier logs. Each record's context (version vector) states all that its client had seen.
struct RecordRewriter {
    let erasures: [Scope: ErasureSet]

    /// Writes one record, unless it is erased or this node has the same write under another dot.
    func write(
        _ rewrite: Rewrite, with writer: inout LogWriter, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        if erasures[rewrite.scope]?.covers(rewrite.record, at: rewrite.originalDot) == true {
            return
        }
        let author: Author = writer.author.current
        let ownVersions: [RecordVersion] = work.liveVersions(rewrite.record.key, in: rewrite.scope)
            .filter { $0.dot.author.node == author.node }
        guard !ownVersions.contains(where: { $0.record.isSameWrite(as: rewrite.record) }),
            replacement(for: rewrite, by: author, ownVersions: ownVersions, in: work) != nil
        else { return }
        // If the current log already has a version of this field, appending would supersede that
        // version, so we need another new log. An empty field name stands for the whole key.
        let field: [UInt8] = rewrite.record.part
        let wouldSupersede: Bool = ownVersions.contains {
            $0.dot.author == author && ($0.record.part == field || field.isEmpty)
        }
        if !writer.author.isInRescueGeneration || wouldSupersede {
            writer.beginRescueGeneration(in: &work)
        }
        // Build the record again, because a counter record names the generation, which may be new.
        guard
            let record = replacement(
                for: rewrite, by: writer.author.current, ownVersions: ownVersions, in: work)
        else { return }
        let size: Int = record.encoded.count + 4  // A commit prefixes each record with its length.
        writer.reserve(records: 1, bytes: size, of: rewrite.scope, under: rewrite.policy, in: &work)
        let dot: Dot = writer.nextDot(
            of: rewrite.scope, under: rewrite.policy, merge: rewrite.merge, in: &work,
            followUps: &followUps)
        writer.append(
            record, at: dot, merge: rewrite.merge, to: rewrite.scope, in: &work,
            followUps: &followUps)
        work.counts.rewritten += 1
    }

    /// Builds the record to write, or returns nil if no write is needed.
    ///
    /// A counter record (`CounterCell`) holds a running total of one node's increments. No write is
    /// needed if this node's live counter records already include the original record's increments.
    private func replacement(
        for rewrite: Rewrite, by author: Author, ownVersions: [RecordVersion], in work: Workspace
    ) -> Record? {
        switch rewrite.merge {
        case .log: return rewrite.record
        case .register, .fields:
            return rewrite.record.with(
                explicitContext(of: rewrite, in: work), body: rewrite.record.body)
        case .counter:
            guard let originalCell = try? CounterCell(decoding: rewrite.record.body),
                let cell = originalCell.rewritten(
                    unlessIn: ownVersions.compactMap(\.cell), in: author.generation)
            else { return nil }
            return rewrite.record.with(.empty, body: cell.encoded)
        }
    }

    /// Builds the version vector of the rewritten record. The original implicitly followed the
    /// earlier records of its log and the logs in `lineage`. The rewrite must list them explicitly.
    private func explicitContext(of rewrite: Rewrite, in work: Workspace) -> Context {
        let author: Author = rewrite.originalDot.author
        let head: LogHead = work.head(LogName(scope: rewrite.scope, author: author))
        var seen: [Dot] = rewrite.record.context.dots
        for entry in head.lineage {
            let ancestor = Author(node: author.node, generation: entry.generation)
            seen.append(Dot(author: ancestor, sequence: entry.through))
        }
        // Sequence numbers inside a fork are ambiguous, so the version vector stops before the
        // fork. If the commit was corrupt, the vector also covers the original record. The rewrite
        // then supersedes any intact copy of the original that a peer returns later.
        // If the record lost a fork whose start is unknown, the whole log counts as ambiguous.
        let lastUnambiguous: UInt64 =
            rewrite.hasCorruptCommit
            ? min(rewrite.originalDot.sequence, (head.forkStart ?? .max) - 1)
            : min(rewrite.originalDot.sequence, head.forkStart ?? 1) - 1
        if lastUnambiguous > 0 { seen.append(Dot(author: author, sequence: lastUnambiguous)) }
        // If the vector exceeds its size limit, the original record's entries take priority.
        return Context(seen).truncated(keeping: Set(rewrite.record.context.dots))
    }
}

extension Record {
    fileprivate func with(_ context: Context, body: [UInt8]) -> Record {
        Record(
            kind: kind, stamp: stamp, key: key, part: part, context: context,
            contentType: contentType, body: body, extensions: extensions)
    }

    fileprivate func isSameWrite(as other: Record) -> Bool {
        stamp == other.stamp && kind == other.kind && part == other.part && body == other.body
    }
}
