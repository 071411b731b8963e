// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Restores the records that were superseded by ones that a revocation or a fork has removed.
///
/// A restored record was retained with its commit's proof, so it replicates like any other. If that
/// commit was quarantined meanwhile, the next scrub finds the record and fetches the commit again.
struct Restoration {
    private enum Phase {
        /// Waits for the records that the removed ones had superseded.
        case collecting
        /// Waits for the live versions of their keys.
        case merging([KeptVersion])
    }

    private struct KeyPlace: Hashable {
        let scope: Scope
        let dot: Dot
    }

    private let truncated: Set<LogName>
    private let rewrites: [Rewrite]
    private let context: RuleContext
    private var phase = Phase.collecting
    /// What the first phase reads.
    let needs: Needs

    /// - Parameters:
    ///   - truncated: Logs whose heads move back to their last remaining commit.
    ///   - rewrites: Records that the transaction writes again next. The last phase also reads
    ///     their keys, which saves a round trip.
    init(
        removed: [LogName: ClosedRange<UInt64>], disowned: Set<FamilyName>,
        truncated: Set<LogName>, rewrites: [Rewrite], context: RuleContext
    ) {
        var needs = Needs()
        needs.undo = removed
        needs.kept = disowned
        needs.lastCommits = truncated
        needs.families = Set(truncated.map { FamilyName(scope: $0.scope, node: $0.author.node) })
        self.needs = needs
        self.truncated = truncated
        self.rewrites = rewrites
        self.context = context
    }

    /// Runs the current phase. Returns what the next one reads, or nil when the job is done.
    mutating func resume(in work: inout Workspace) -> Needs? {
        switch phase {
        case .collecting: return collect(in: &work)
        case .merging(let kept):
            merge(kept, in: &work)
            return nil
        }
    }

    private mutating func collect(in work: inout Workspace) -> Needs? {
        for log in truncated.sorted() {
            if let last = work.lastCommit(of: log) {
                let head = work.head(log).ending(with: last.header, in: context.mesh)
                work.change(.head(log, head, last.header, last.signature))
            } else {
                work.change(.removeLog(log))
            }
        }
        var seen: Set<KeyPlace> = []
        let kept = (Array(work.undo.values) + work.kept.values).flatMap(\.self).filter {
            seen.insert(KeyPlace(scope: $0.scope, dot: $0.held.dot)).inserted
        }
        var needs = Needs()
        for one in kept { needs.add(keyOf: one) }
        for one in rewrites {
            needs.keys.insert(KeyName(scope: one.scope, key: one.record.key))
            for node in [context.node, one.origin.author.node] {
                needs.families.insert(FamilyName(scope: one.scope, node: node))
            }
        }
        phase = .merging(kept)
        return kept.isEmpty && rewrites.isEmpty ? nil : needs
    }

    /// Each record becomes live again, or is found to be superseded by another one too.
    private func merge(_ kept: [KeptVersion], in work: inout Workspace) {
        for one in kept.sorted(by: { ($0.scope, $0.held.dot) < ($1.scope, $1.held.dot) }) {
            if work.restore(one) { work.counts.recordsRestored += 1 }
        }
    }
}

extension Needs {
    /// Asks for what `Workspace.restore` reads.
    mutating func add(keyOf kept: KeptVersion) {
        keys.insert(KeyName(scope: kept.scope, key: kept.held.record.key))
        for dot in kept.held.record.context.dots + [kept.held.dot] {
            families.insert(FamilyName(scope: kept.scope, node: dot.author.node))
        }
    }
}

extension Workspace {
    /// Makes a superseded record live again. Returns false if another one supersedes it too.
    mutating func restore(_ kept: KeptVersion) -> Bool {
        let live = live(KeyName(scope: kept.scope, key: kept.held.record.key))
        let lives = lives(in: kept.scope)
        switch Merge.integrate(kept.held.version, into: live.map(\.version), lives: lives) {
        case .superseded(let winner):
            let undo = UndoShare(kept.scope, of: kept.held, by: winner)
            change(.rekey(kept.log, kept.held.dot.sequence, by: winner, undo))
            return false
        case .lives(let superseded):
            for old in live where superseded.contains(old.dot) {
                supersede(old, in: kept.scope, by: kept.held.dot)
            }
            revive(kept)
            return true
        }
    }
}
