// SPDX-License-Identifier: Apache-2.0

/// Spaces a source's periodic work, so that its total does not grow with the number of tables.
package struct SourcePacing: Sendable {
    private let tables: Int

    package init(tables: Int) { self.tables = max(1, tables) }

    /// The time between two readings of a table's definition and its stored checkpoint.
    package var inspectionInterval: Duration { max(.seconds(2), .milliseconds(250) * tables) }

    /// Whether to store a position without a batch, which lets the slot pass other tables' WAL.
    package func shouldStore(
        _ position: ReplicationCheckpoint.Position, over stored: ReplicationCheckpoint.Position?,
        age: Duration
    ) -> Bool {
        guard let stored, stored.version == position.version, stored.slot == position.slot else {
            return true
        }
        guard position.confirmed > stored.confirmed, age >= .seconds(tables) else { return false }
        return age > .seconds(15) || position.confirmed - stored.confirmed > 1 << 20
    }
}
