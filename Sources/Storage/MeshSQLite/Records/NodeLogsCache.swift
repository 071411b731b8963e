// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Caches the heads of each node's logs in each scope. A node gains a log (a writer generation)
/// with every reboot, so a change invalidates only the log that it touches.
struct FamilyCache {
    private struct Entry {
        var family: LogFamily
        var stale: Set<WriterGeneration> = []
    }

    private var entries: [LogFamilyID: Entry] = [:]

    /// Returns nil unless the node's logs are cached and none of them is stale.
    func current(_ name: LogFamilyID) -> LogFamily? {
        entries[name].flatMap { $0.stale.isEmpty ? $0.family : nil }
    }

    /// The logs that have to be read again; nil if the node's logs are not cached.
    func staleGenerations(of name: LogFamilyID) -> Set<WriterGeneration>? { entries[name]?.stale }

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
