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
        /// The transaction that last altered the column in any way.
        let altered: String
    }

    /// A leaf partition, or the table itself if it is not partitioned.
    struct Partition: Decodable, Sendable {
        let id: UInt32
        let quotedName: String
        /// Changes when the partition is truncated, rewritten or attached.
        let version: String
        /// Whether the partition is known to have no row that predates its attachment.
        let joinedEmpty: Bool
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
    package let isPartitioned: Bool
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
    /// They are in the order of their ids, which is normally that of their creation.
    let partitions: [Partition]
    /// The quoted names of the tables that inherit from this one, unless a source publishes them.
    let children: [String]
    /// The indexes that are checked after every row, and so hold at each point of the stream.
    let uniqueIndexes: [UniqueIndex]
    let isInPublication: Bool
    /// Whether PostgreSQL refuses `SET UNLOGGED`, as it does for a table that a publication names.
    let staysLogged: Bool
    /// Changes when the table is recreated, or may have been unpublished for a while.
    let version: String

    /// The table in a statement, with its partitions but without tables that inherit from it.
    package var reference: String { isPartitioned ? quotedName : "ONLY \(quotedName)" }

    package func contains(relation: UInt32) -> Bool { partitions.contains { $0.id == relation } }

    /// The columns that the replica identity of every partition must have.
    ///
    /// The old values of the conditions' columns show whether a row had a record. A new partition's
    /// identity is the primary key, so a partitioned table does without them if it safely can: that
    /// is, if no other row or source can own the record at an excluded row's address.
    func requiredIdentity(for mapping: Mapping) -> Set<String> {
        let address: Set<String> = mapping.addressFields
        let isUnique = uniqueIndexes.contains { !$0.isPartial && $0.columns.isSubset(of: address) }
        return isPartitioned && isUnique && !mapping.sharesRecords ? address : mapping.routingFields
    }

    /// Names the rows that the source omits, or that would stop it later.
    package func warning(for mapping: Mapping) -> String? {
        if let child = children.first {
            let more: String = children.count > 1 ? " and \(children.count - 1) more" : ""
            return
                "tables that inherit from \(quotedName) are not mirrored with it: \(child)\(more); "
                + "each needs a source of its own"
        }
        let primaryKey: Set<String> = uniqueIndexes.first(where: \.isPrimary)?.columns ?? []
        let missing: [String] = requiredIdentity(for: mapping).subtracting(primaryKey).sorted()
        guard isPartitioned, !missing.isEmpty else { return nil }
        return "a new partition of \(quotedName) stops the source until its replica identity has "
            + missing.joined(separator: ", ")
    }
}
