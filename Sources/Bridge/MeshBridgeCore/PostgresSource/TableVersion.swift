// SPDX-License-Identifier: Apache-2.0

/// Detects that a table's records may have changed in a way that the stream does not report.
///
/// A version consists of one or two hashes. Each one alone proves, by staying the same, that no
/// snapshot is needed. Checkpoints store them, so their inputs must not change between releases.
struct TableVersion: Sendable {
    /// More new partitions than this cost a snapshot. The limit bounds the time spent on hashing.
    private static let newPartitionsMax: Int = 1000

    private let definition: [String]
    private let partitions: [SourceTable.Partition]
    /// This hash ignores the table's file, and so survives `VACUUM FULL` and `CLUSTER`. Instead it
    /// covers any alteration of a column, because `ALTER TYPE ... USING` can replace every value.
    private let rewriteHash: String?

    /// - Parameter trimmed: the columns whose padding the keys omit. Up to 0.4.0, keys kept it.
    init(_ table: SourceTable, settings: PostgresSourceSettings, trimmed: Set<String> = []) {
        let columns: [SourceTable.Column] = settings.selection(from: table)
        let versions: [String] = columns.flatMap { [$0.name, $0.version] }
        definition = [settings.version, table.version] + versions + trimmed.sorted()
        partitions = table.partitions
        // In the catalog, `SET UNLOGGED` followed by `SET LOGGED` looks like `VACUUM FULL`.
        rewriteHash = table.staysLogged ? Fingerprint.of(definition + columns.map(\.altered)) : nil
    }

    var text: String {
        [storageHash(omittingNewest: 0), rewriteHash].compactMap(\.self).joined(separator: " ")
    }

    /// Whether the stream has every change to the records since the table had the earlier version.
    func continues(from earlier: String) -> Bool {
        let hashes: [String] = earlier.split(separator: " ").map(String.init)
        if let rewriteHash, hashes.contains(rewriteHash) { return true }
        let candidates: Int = partitions.reversed().prefix(while: \.joinedEmpty).count
        return (0...min(candidates, Self.newPartitionsMax)).contains {
            hashes.contains(storageHash(omittingNewest: $0))
        }
    }

    private func storageHash(omittingNewest count: Int) -> String {
        Fingerprint.of(definition + partitions.dropLast(count).map(\.version))
    }
}
