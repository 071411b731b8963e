// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Caches log heads by family: the logs of one node in one scope, one per writer generation.
///
/// A family gains a log with every reboot, so a change invalidates only the log that it touches.
struct FamilyCache {
    private struct Entry {
        var family: Family
        var stale: Set<Life> = []
    }

    private var entries: [FamilyName: Entry] = [:]

    /// Returns nil unless the family is cached and none of its logs is stale.
    func current(_ name: FamilyName) -> Family? {
        entries[name].flatMap { $0.stale.isEmpty ? $0.family : nil }
    }

    /// The logs that have to be read again; nil if the family is not cached.
    func staleLives(of name: FamilyName) -> Set<Life>? { entries[name]?.stale }

    /// Replaces the stale logs of a cached family, and returns it.
    mutating func refresh(_ name: FamilyName, with heads: [Life: LogHead?]) -> Family? {
        entries[name]?.family.replace(heads)
        entries[name]?.stale = []
        return entries[name]?.family
    }

    mutating func store(_ family: Family, as name: FamilyName) {
        entries[name] = Entry(family: family)
    }

    mutating func invalidate(_ log: LogName) {
        entries[Self.family(of: log)]?.stale.insert(log.author.life)
    }

    mutating func advance(_ log: LogName, to head: LogHead) {
        let (name, life) = (Self.family(of: log), log.author.life)
        guard entries[name]?.family.heads[life] != nil else { return invalidate(log) }
        entries[name]?.family.set(life, head)
    }

    mutating func trim() {
        if entries.count > StoreLimits.cached { entries = [:] }
    }

    private static func family(of log: LogName) -> FamilyName {
        FamilyName(scope: log.scope, node: log.author.node)
    }
}
