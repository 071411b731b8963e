// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Finds versions that are stored as live although another live version supersedes them.
package enum StaleVersions {
    /// The changes that mark those versions as superseded, for all loaded keys.
    package static func changes(for facts: Facts) -> [Change] {
        var changes: [Change] = []
        for (name, versions) in facts.keys {
            var lives = ScopeLives()
            for (owner, family) in facts.families where owner.scope == name.scope {
                lives[node: owner.node] = family.lives
            }
            var live = versions
            for old in versions {
                let winner = live.first {
                    $0.dot != old.dot && $0.version.supersedes(old.version, lives: lives)
                }
                guard let winner else { continue }
                live.removeAll { $0.dot == old.dot }
                changes.append(
                    .supersede(
                        LogName(scope: name.scope, author: old.dot.author), old.dot.sequence,
                        by: winner.dot, UndoShare(name.scope, of: old, by: winner.dot)))
            }
        }
        return changes
    }
}
