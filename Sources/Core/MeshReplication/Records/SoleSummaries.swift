// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Maps each old generation of a node to the one lineage summary that lists it.
///
/// Every past reboot has an entry, so they are kept in a sorted array, which has none of a
/// dictionary's spare room. Changes are collected until `compact`, so that many cost one merge.
struct SoleSummaries: Hashable, Sendable {
    private struct Entry: Hashable {
        let generation: WriterGeneration
        let summary: WriterGeneration
    }

    private var sorted: [Entry] = []
    /// A value of nil removes the entry.
    private var changes: [WriterGeneration: WriterGeneration?] = [:]

    subscript(generation: WriterGeneration) -> WriterGeneration? {
        get {
            if let index = changes.index(forKey: generation) { return changes.values[index] }
            let index: Int = sorted.partitionPoint { $0.generation >= generation }
            guard index < sorted.count, sorted[index].generation == generation else { return nil }
            return sorted[index].summary
        }
        set { changes.updateValue(newValue, forKey: generation) }
    }

    mutating func compact() {
        if changes.isEmpty { return }
        var entries: [Entry] = []
        entries.reserveCapacity(sorted.count + changes.count)
        for entry in sorted where changes.index(forKey: entry.generation) == nil {
            entries.append(entry)
        }
        for (generation, summary) in changes {
            if let summary { entries.append(Entry(generation: generation, summary: summary)) }
        }
        entries.sort { $0.generation < $1.generation }
        sorted = entries
        changes = [:]
    }
}
