// SPDX-License-Identifier: Apache-2.0

/// Why the stream alone cannot bring the records up to date.
package enum SnapshotNeeded: String, Error, CustomStringConvertible {
    case noPosition = "the mesh has no complete snapshot"
    case definitionChanged = "the table, its publication or the mapping has changed"
    case truncated = "the table was truncated"
    case incompleteRow = "a change lacks a column of its replica identity"
    case slotLost = "the replication slot is missing or invalid"
    case slotAhead = "the replication slot is ahead of the mesh"
    case otherHistory = "the database was restored or replaced"

    package var description: String { rawValue }
}

/// A source's row of `pg_replication_slots`.
package struct ReplicationSlot: Decodable, Sendable {
    /// Nil if the slot cannot be used.
    package let confirmed: LSN?
    /// The end of the server's WAL.
    let end: LSN
    package let retainedBytes: UInt64

    package init(confirmed: LSN?, end: LSN, retainedBytes: UInt64 = 0) {
        (self.confirmed, self.end, self.retainedBytes) = (confirmed, end, retainedBytes)
    }

    package func warning(name: String, settings: PostgresSourceSettings) -> String? {
        guard retainedBytes > settings.walWarningBytes else { return nil }
        return "the slot \(name) retains more than \(settings.walWarningBytes >> 20) MiB of WAL"
    }
}

/// How far the records follow a table. It is stored in the mesh, with the records.
package struct ReplicationCheckpoint: Codable, Equatable, Sendable {
    /// Identifies a change of the table.
    struct Change: Codable, Equatable, Sendable {
        let commit: LSN
        /// Tells the transaction from one that a restored database has at the same position.
        let time: UInt64
        var ordinal: UInt64
    }

    package struct Position: Codable, Equatable, Sendable {
        /// The server's system identifier and timeline.
        let server: String
        /// `RowMapper.version`.
        let version: String
        let snapshot: LSN
        /// All transactions before this are in the mesh. The slot is never advanced beyond it.
        package internal(set) var confirmed: LSN
        /// The last change that is in the mesh.
        var applied: Change?
        /// The last change of a batch that may be in the mesh in part.
        var attempted: Change?
        /// The columns that were read from the table, each with the end of the WAL at that time.
        var readAhead: [String: LSN] = [:]

        package init(server: String, version: String, snapshot: LSN) {
            (self.server, self.version, self.snapshot, confirmed) = (
                server, version, snapshot, snapshot
            )
        }
    }

    /// Where the source may have records: names, or prefixes followed by `*`.
    package let namespaces: Set<String>
    /// Nil until a snapshot is complete.
    package let position: Position?
    /// Tells incomplete snapshots apart.
    let attempt: String?

    package init(namespaces: Set<String> = [], position: Position? = nil, attempt: String? = nil) {
        (self.namespaces, self.position, self.attempt) = (namespaces, position, attempt)
    }

    package func covers(namespace: String) -> Bool {
        namespaces.contains {
            $0.hasSuffix("*") ? namespace.hasPrefix($0.dropLast()) : $0 == namespace
        }
    }
}

extension Mapping {
    /// An element of `ReplicationCheckpoint.namespaces`.
    package var namespacePattern: String { namespace.constant ?? namespace.prefix + "*" }
}
