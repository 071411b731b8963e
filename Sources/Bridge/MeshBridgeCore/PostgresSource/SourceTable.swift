// SPDX-License-Identifier: Apache-2.0

/// What PostgreSQL's catalog says about the table that a source reads.
package struct SourceTable: Decodable, Sendable {
    package struct Column: Decodable, Sendable {
        package let name: String
        package let quotedName: String
        /// The output function of its type or element type, which a domain shares with its base.
        let output: String
        /// Separates the elements, if the column is an array.
        let delimiter: String?
        /// Changes when values may have changed without an update, as by a renamed enum label.
        let version: String
    }

    /// A leaf partition, or the table itself if it is not partitioned.
    struct Partition: Decodable, Sendable {
        let id: UInt32
        let quotedName: String
        /// Changes when the partition is truncated, rewritten or attached.
        let version: String
        let isLogged: Bool
        let identity: Set<String>
        /// The columns that the publication sends for every row and operation.
        let published: Set<String>
    }

    struct UniqueIndex: Decodable, Sendable {
        let columns: Set<String>
        let isPrimary: Bool
        let isPartial: Bool
    }

    let quotedName: String
    let isPartitioned: Bool
    package let estimatedRows: UInt64
    let isOwned: Bool
    let isSchemaUsable: Bool
    let isReadable: Bool
    /// Whether row-level security applies to the connected role.
    let hidesRows: Bool
    /// All but the generated columns, which the WAL omits.
    let columns: [Column]
    /// The generated columns; empty before PostgreSQL 18. From that version on, updates of a
    /// published table fail if its replica identity includes one of them.
    let barredFromIdentity: Set<String>
    let partitions: [Partition]
    /// The indexes that are checked after every row, and so hold at each point of the stream.
    let uniqueIndexes: [UniqueIndex]
    let isInPublication: Bool
    /// Changes when the table is recreated, or may have been unpublished for a while.
    let version: String

    /// The table in a statement, with its partitions but without tables that inherit from it.
    package var reference: String { isPartitioned ? quotedName : "ONLY \(quotedName)" }

    package func contains(relation: UInt32) -> Bool { partitions.contains { $0.id == relation } }
}
