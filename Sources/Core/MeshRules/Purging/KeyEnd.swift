// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// What ends a key, so that a `TombstonePlan` selects all its records a retention period later.
package enum KeyEnd: Sendable {
    /// Any tombstone.
    case deletion
    /// The tombstone of a time to live.
    case expiry
    /// A counter's last change.
    ///
    /// - `logEnds` has the last known sequence number of each log.
    /// - `awaited` has the short IDs of the servers that may have unsent sales.
    case idleness(logEnds: [Author: UInt64], awaited: Set<UInt64>)

    /// Whether an ended key can have this live version.
    func admits(_ record: Record, _ merge: MergeKind) -> Bool {
        switch self {
        case .deletion: record.kind == .delete
        case .expiry: record.isExpiry
        case .idleness: merge == .counter
        }
    }

    /// The last dot of each log that can hold a version of a key; nil if the key has not ended.
    func lastDots(of versions: [StoredVersion], under rule: PurgeRule) -> [Dot]? {
        guard versions.allSatisfy({ admits($0.record, $0.merge) }) else { return nil }
        guard case .idleness(let logEnds, let awaited) = self else {
            return versions.flatMap { $0.record.context.dots + [$0.dot] }
        }
        var cells: [(node: NodeID, cell: CounterCell)] = []
        var dots: [Dot] = versions.map(\.dot)
        for version in versions {
            guard rule.allowsPurging(version.record, .counter),
                let cell = CounterCell(version.record)
            else { return nil }
            cells.append((version.dot.author.node, cell))
            // A cell does not say where in its earlier generations its predecessors are.
            for entry in cell.entries.dropLast() {
                let author = Author(node: version.dot.author.node, generation: entry.generation)
                if let end = logEnds[author] { dots.append(Dot(author: author, sequence: end)) }
            }
        }
        let holders: [CounterRights.Holder] = CounterRights(cells).holders
        return holders.contains { awaited.contains($0.shortID) } ? nil : dots
    }
}
