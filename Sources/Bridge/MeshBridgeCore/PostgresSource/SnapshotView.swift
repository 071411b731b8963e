// SPDX-License-Identifier: Apache-2.0

/// The transactions that a table's snapshot saw, which the stream must therefore skip.
package struct SnapshotView: Codable, Equatable, Sendable {
    /// The snapshot saw no transaction with this ID or a later one.
    let xmax: UInt32
    let inProgress: [UInt32]
    /// The end of the WAL after the snapshot began. IDs wrap around, so they count only before it.
    let end: LSN
    /// The full ID of a transaction that was rolled back after the snapshot began. A database that
    /// is restored to an earlier time gives it to another transaction, which usually commits.
    package let marker: UInt64

    func includes(transaction: UInt32, commit: LSN) -> Bool {
        commit < end && Int32(bitPattern: transaction &- xmax) < 0
            && !inProgress.contains(transaction)
    }
}
