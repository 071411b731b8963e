// SPDX-License-Identifier: Apache-2.0

/// Decides which stored versions of one key replace which, without reading a version vector.
///
/// A version replaces those that its server held when a client wrote it. Unlike `Oracle`, the graph
/// tells tombstones and the copies of a retried write apart, so it can judge a replica at any time.
public struct VersionGraph<Writer: Hashable & Sendable>: Sendable {
    /// A value or a tombstone.
    public struct Version: Hashable, Sendable {
        let writer: Writer
        let sequence: UInt64
        /// Tells apart the branches of a forked log.
        let hash: [UInt8]
        /// Empty for a version of the whole key.
        let field: [UInt8]

        /// Creates the version at a position of its writer's log.
        public init(writer: Writer, sequence: UInt64, hash: [UInt8] = [], field: [UInt8] = []) {
            self.writer = writer
            self.sequence = sequence
            self.hash = hash
            self.field = field
        }

        func mayReplace(_ other: Version) -> Bool { field.isEmpty || field == other.field }
    }

    /// Whether a replica has a version or a successor of it.
    public enum Coverage: Sendable {
        case covered
        /// It may have one that no client wrote, or a fault may have removed the one that it had.
        case uncertain
        case missing
    }

    private struct Entry {
        /// The order of clients' writes, from 1. It is 0 for a version that no client wrote.
        let number: Int
        var replaces: Set<Version> = []
        /// The versions that its server held and replaced, and those that they had seen.
        var seen: Set<Version> = []
        /// It may also replace any version with a lower number, because it is or follows a version
        /// that a server wrote by itself.
        var mayReplaceBelow: Int = 0
    }

    private var entries: [Version: Entry] = [:]
    private var nextNumber: Int = 1

    /// Creates the graph of a key that nobody has written.
    public init() {}

    /// Records a client's write at a server whose live versions were `held`.
    public mutating func write(_ version: Version, over held: [Version]) {
        meet(held)
        // A write that supersedes a version also supersedes the earlier ones of that log.
        let replaced: [Version] = held.filter(version.mayReplace)
        var entry = Entry(number: nextNumber)
        entry.seen = Set(replaced + replaced.flatMap { entries[$0]?.seen ?? [] })
        // The whole key extends what each field has seen to the other fields of those logs.
        let seen: [Version] = (version.field.isEmpty ? Array(entry.seen) : replaced) + [version]
        for (old, oldEntry) in entries where version.mayReplace(old) {
            guard seen.contains(where: { $0.writer == old.writer && $0.sequence >= old.sequence })
            else { continue }
            entry.replaces.insert(old)
            entry.replaces.formUnion(oldEntry.replaces)
            entry.mayReplaceBelow = max(entry.mayReplaceBelow, oldEntry.mayReplaceBelow)
        }
        entries[version] = entry
        nextNumber += 1
    }

    /// Judges a replica by its live versions.
    ///
    /// - Parameter mayBeUndone: Whether a revocation or a fork may have cut a writer's log before
    ///   a sequence number.
    public mutating func coverage(
        of version: Version, by live: [Version], mayBeUndone: (Writer, UInt64) -> Bool
    ) -> Coverage {
        meet(live + [version])
        if live.contains(where: { $0 == version || replaces($0, version) }) { return .covered }
        let undone: [Version] = entries.keys.filter { mayBeUndone($0.writer, $0.sequence) }
        let number: Int = entries[version]?.number ?? 0
        let isUncertain: Bool = (live + undone).contains { other in
            if other == version || replaces(other, version) { return true }
            return other.mayReplace(version) && number < (entries[other]?.mayReplaceBelow ?? 0)
        }
        return isUncertain ? .uncertain : .missing
    }

    private func replaces(_ new: Version, _ old: Version) -> Bool {
        entries[new]?.replaces.contains(old) ?? false
    }

    /// A version that no client wrote can replace only what was written before it was first seen.
    private mutating func meet(_ versions: [Version]) {
        for version in versions where entries[version] == nil {
            entries[version] = Entry(number: 0, mayReplaceBelow: nextNumber)
        }
    }
}
