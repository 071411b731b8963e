// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Finds versions that are stored as live although another live version supersedes them.
package enum StaleVersions {
    /// The changes that mark those versions as superseded, for all loaded keys.
    package static func changes(for loaded: ReadResults) -> [StoreChange] {
        var changes: [StoreChange] = []
        for (name, versions) in loaded.keys {
            var generations = ScopeGenerations()
            for (owner, nodeLogs) in loaded.logsByNode where owner.scope == name.scope {
                generations[node: owner.node] = nodeLogs.generations
            }
            var live = versions
            for old in versions {
                let winner = live.first {
                    $0.dot != old.dot
                        && $0.mergeInput.supersedes(old.mergeInput, generations: generations)
                }
                guard let winner else { continue }
                live.removeAll { $0.dot == old.dot }
                changes.append(
                    .supersede(
                        LogName(scope: name.scope, author: old.dot.author), old.dot.sequence,
                        by: winner.dot, UndoBucket(name.scope, of: old, by: winner.dot)))
            }
        }
        return changes
    }
}
