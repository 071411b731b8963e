// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// Carries out the purge lists of one scope at this server. `PurgeRule` decides.
struct PurgeSweep {
    private static let restoresPerJob = 256

    let store: Store
    let scope: Scope
    let rule: PurgeRule
    let lists: ScopeLists
    let scan: ScopeScan

    /// - Returns: False if a listed record was too young by this server's clock.
    func run() throws -> Bool {
        var isComplete = true
        for (log, head) in scan.logs {
            guard let listed = lists.listed[log.author] else { continue }
            try scan.read(log, through: min(listed.last, head.frontier)) { page in
                let rows = page.rows.filter { listed.contains($0.sequence) }
                let actions = rows.compactMap { row in rule.action(for: row).map { (row, $0) } }
                if rows.contains(where: { $0.isLive && rule.action(for: $0) == nil }) {
                    isComplete = false
                }
                // A hidden tombstone leaves the feed without a notice.
                let tombstones = actions.filter { $0.0.isLive && $0.0.held.record.kind == .delete }
                if let last = tombstones.map(\.0.position).max() {
                    try store.raiseHorizon(to: last)
                }
                let mayBeSpent = page.rows.isEmpty && scan.sealed[log.author] != nil
                if !actions.isEmpty || page.hasEmptyCommits || mayBeSpent {
                    try store.purge(.rows(log, page.range, actions))
                }
                return true
            }
            if head.firstHole != nil { try store.purge(.forgetHoles(log, listed)) }
        }
        return isComplete
    }

    /// Restores the rows that were hidden for lists which a revocation has cut off.
    func restoreUnlisted() throws {
        let hider = LogName(scope: scope, author: PurgeJob.hider.author)
        var needs = Needs()
        needs.undo[hider] = 1...PurgeJob.hider.sequence
        let hidden = try store.read { try $0.facts(needs).undo[hider] ?? [] }
        var rest = hidden.filter { !lists.contains($0.held.dot) }[...]
        while !rest.isEmpty {
            try store.purge(.restore(Array(rest.prefix(Self.restoresPerJob))))
            rest = rest.dropFirst(Self.restoresPerJob)
        }
    }
}
