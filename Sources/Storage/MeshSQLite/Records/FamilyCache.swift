// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Caches log heads by family: the logs of one node in one scope, one per writer generation.
///
/// A family gains a log with every reboot, so a change invalidates only the log that it touches.
struct FamilyCache {
    private struct Entry {
        var family: LogFamily
        var stale: Set<WriterGeneration> = []
    }

    private var entries: [LogFamilyID: Entry] = [:]

    /// Returns nil unless the family is cached and none of its logs is stale.
    func current(_ name: LogFamilyID) -> LogFamily? {
        entries[name].flatMap { $0.stale.isEmpty ? $0.family : nil }
    }

    /// The logs that have to be read again; nil if the family is not cached.
    func staleGenerations(of name: LogFamilyID) -> Set<WriterGeneration>? { entries[name]?.stale }

    /// Replaces the stale logs of a cached family, and returns it.
    mutating func refresh(_ name: LogFamilyID, with heads: [WriterGeneration: LogHead?])
        -> LogFamily?
    {
        entries[name]?.family.replace(heads)
        entries[name]?.stale = []
        return entries[name]?.family
    }

    mutating func store(_ family: LogFamily, as name: LogFamilyID) {
        entries[name] = Entry(family: family)
    }

    mutating func invalidate(_ log: LogName) {
        entries[Self.family(of: log)]?.stale.insert(log.author.generation)
    }

    mutating func advance(_ log: LogName, to head: LogHead) {
        let (name, generation) = (Self.family(of: log), log.author.generation)
        guard entries[name]?.family.heads[generation] != nil else { return invalidate(log) }
        entries[name]?.family.set(generation, head)
    }

    mutating func trim() {
        if entries.count > StoreLimits.cacheEntries { entries = [:] }
    }

    private static func family(of log: LogName) -> LogFamilyID {
        LogFamilyID(scope: log.scope, node: log.author.node)
    }
}
