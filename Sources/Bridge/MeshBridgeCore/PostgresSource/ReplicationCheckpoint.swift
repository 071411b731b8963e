// SPDX-License-Identifier: Apache-2.0

/// Why logical replication cannot continue, so that the table must be copied again.
package enum SnapshotNeeded: String, Error, CustomStringConvertible {
    case noPosition = "the mesh has no complete snapshot"
    case definitionChanged = "the table, its publication or the mapping has changed"
    case truncated = "the table was truncated"
    case incompleteRow = "a change lacks a column of its replica identity"
    case undecodable = "PostgreSQL cannot decode a part of the WAL"
    case slotLost = "the replication slot is missing or invalid"
    case slotAhead = "the replication slot is ahead of the mesh"
    case omittedRows = "rows that were left out can now be stored"
    case otherHistory = "the database was restored or replaced"

    package var description: String { rawValue }
}

/// A row of `pg_replication_slots`.
package struct ReplicationSlot: Decodable, Sendable {
    /// Nil if the slot cannot be used.
    package let confirmed: LSN?
    /// The end of the server's WAL.
    package let end: LSN
    package let retainedBytes: UInt64

    package init(confirmed: LSN?, end: LSN, retainedBytes: UInt64 = 0) {
        (self.confirmed, self.end, self.retainedBytes) = (confirmed, end, retainedBytes)
    }

    package func warning(name: String, settings: PostgresSourceSettings) -> String? {
        guard retainedBytes > settings.walWarningBytes else { return nil }
        return "the slot \(name) retains more than \(settings.walWarningBytes >> 20) MiB of WAL"
    }
}

/// How much of a PostgreSQL table's history has been mirrored. It is stored in the mesh.
package struct ReplicationCheckpoint: Codable, Equatable, Sendable {
    struct Change: Codable, Equatable, Sendable {
        let commit: LSN
        /// The commit time. A restored database can have another transaction at the same LSN.
        let time: UInt64
        var ordinal: UInt64
    }

    package struct Position: Codable, Equatable, Sendable {
        /// The server's system identifier and timeline.
        let server: String
        /// The `ReplicationNames.sharedSlot`. Like `view`, it is nil in a checkpoint of 0.3.0.
        package internal(set) var slot: String?
        /// The `RowMapper.version` with which the records were written.
        var version: String
        /// Where the stream began after the snapshot.
        let snapshot: LSN
        package let view: SnapshotView?
        /// All transactions before this are in the mesh. The slot is never advanced beyond it.
        package internal(set) var confirmed: LSN
        /// The last change that is in the mesh.
        var applied: Change?
        /// The last change of a batch that may have been only partly written.
        var attempted: Change?
        /// The columns that had to be queried from the table, each with the WAL's end at that time.
        var readAhead: [String: LSN] = [:]

        fileprivate var lastWritten: (commit: LSN, ordinal: UInt64) {
            let last: Change? = attempted ?? applied
            return (last?.commit ?? 0, last?.ordinal ?? 0)
        }

        package init(
            server: String, slot: String? = nil, version: String, snapshot: LSN,
            view: SnapshotView? = nil
        ) {
            self.server = server
            self.slot = slot
            self.version = version
            self.snapshot = snapshot
            self.view = view
            confirmed = snapshot
        }
    }

    /// Where the source may have records: names, or prefixes followed by `*`.
    package let namespaces: Set<String>
    /// Nil until a snapshot is complete.
    package let position: Position?
    /// A random id that distinguishes one incomplete snapshot from another.
    let attempt: String?

    package init(namespaces: Set<String> = [], position: Position? = nil, attempt: String? = nil) {
        (self.namespaces, self.position, self.attempt) = (namespaces, position, attempt)
    }

    /// Whether a source can resume from here without reverting what `other` says was written.
    package func reaches(_ other: ReplicationCheckpoint) -> Bool {
        guard let position, let earlier = other.position else { return false }
        return position.server == earlier.server && position.confirmed >= earlier.confirmed
            && position.lastWritten >= earlier.lastWritten
    }

    package func covers(namespace: String) -> Bool {
        namespaces.contains {
            $0.hasSuffix("*") ? namespace.hasPrefix($0.dropLast()) : $0 == namespace
        }
    }
}

extension Mapping {
    /// The mapping's namespace, or its fixed prefix followed by `*` if it contains variables.
    package var namespacePattern: String { namespace.constant ?? namespace.prefix + "*" }
}
