// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// A record that this node must write again under a new dot (log and sequence number). Either its
/// signed commit is corrupt, or the log forked and another record with the same dot won.
struct Rewrite {
    let scope: Scope
    let policy: PolicyID
    /// The dot that the record had.
    let origin: Dot
    let record: Record
    let merge: MergeKind
    /// Whether its commit is corrupt. No other record has taken its dot then.
    var isUnproven: Bool = false
}

/// Writes rescued records again, without superseding anything that their clients had not seen.
///
/// The records are concurrent with this node's other writes. They therefore go into a *rescue
/// generation*: a new log that does not inherit (count as following) the node's earlier logs. Each
/// record's context, a version vector, states what its client had seen.
struct RecordRewriter {
    private let erasures: [Scope: ErasureSet]

    init(erasures: [Scope: ErasureSet]) { self.erasures = erasures }

    /// Does nothing if the record is erased, or this node holds the same write under another dot.
    func write(
        _ lost: Rewrite, with writer: inout LogWriter, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        if erasures[lost.scope]?.covers(lost.record, at: lost.origin) == true { return }
        let author: Author = writer.author.current
        let own: [HeldVersion] = work.live(lost.record.key, in: lost.scope).filter {
            $0.dot.author.node == author.node
        }
        guard !own.contains(where: { $0.record.isSameWrite(as: lost.record) }),
            replacement(for: lost, by: author, beside: own, in: work) != nil
        else { return }
        // A record supersedes its generation's earlier versions of the key or field.
        let field: [UInt8] = lost.record.part
        let wouldSupersede: Bool = own.contains {
            $0.dot.author == author && ($0.record.part == field || field.isEmpty)
        }
        if !writer.author.isInRescueGeneration || wouldSupersede {
            writer.beginRescueGeneration(in: &work)
        }
        guard let record = replacement(for: lost, by: writer.author.current, beside: own, in: work)
        else { return }
        writer.reserve(
            records: 1, bytes: record.encoded.count + 4, of: lost.scope, under: lost.policy,
            in: &work)
        let dot: Dot = writer.nextDot(
            of: lost.scope, under: lost.policy, merge: lost.merge, in: &work, followUps: &followUps)
        writer.append(
            record, at: dot, merge: lost.merge, to: lost.scope, in: &work, followUps: &followUps)
        work.counts.rewritten += 1
    }

    /// The record to write. For a counter it is a cell (one node's contribution), and the result is
    /// nil if this node's live cells already include all of the lost cell's increments.
    private func replacement(
        for lost: Rewrite, by author: Author, beside own: [HeldVersion], in work: Workspace
    ) -> Record? {
        switch lost.merge {
        case .log: return lost.record
        case .register, .fields:
            return lost.record.with(explicitContext(of: lost, in: work), body: lost.record.body)
        case .counter:
            guard let old = try? CounterCell(decoding: lost.record.body),
                let cell = old.rewritten(beside: own.compactMap(\.cell), in: author.generation)
            else { return nil }
            return lost.record.with(.empty, body: cell.encoded)
        }
    }

    /// The record's context, plus what preceded its old dot: inherited logs and earlier records.
    private func explicitContext(of lost: Rewrite, in work: Workspace) -> Context {
        let author: Author = lost.origin.author
        let head: LogHead = work.head(LogName(scope: lost.scope, author: author))
        var seen: [Dot] = lost.record.context.dots
        for entry in head.inherits {
            let ancestor = Author(node: author.node, generation: entry.generation)
            seen.append(Dot(author: ancestor, sequence: entry.through))
        }
        // Dots from the fork on are ambiguous. An unproven record also covers its own old dot, in
        // case the original returns with its proof.
        let lastUnambiguous: UInt64 =
            lost.isUnproven
            ? min(lost.origin.sequence, (head.forksAt ?? .max) - 1)
            : min(lost.origin.sequence, head.forksAt ?? 1) - 1
        if lastUnambiguous > 0 { seen.append(Dot(author: author, sequence: lastUnambiguous)) }
        return Context(seen).truncated(keeping: Set(lost.record.context.dots))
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
