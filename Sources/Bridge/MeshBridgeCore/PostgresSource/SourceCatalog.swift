// SPDX-License-Identifier: Apache-2.0

/// What PostgreSQL's catalog says about a source's server, user and table.
package struct SourceCatalog: Decodable, Sendable {
    let quotedUser: String
    let quotedDatabase: String
    let quotedSchema: String
    let quotedPublication: String
    let walLevel: String
    let isReplica: Bool
    let synchronousStandbys: String
    /// Whether anything but a bridge has a slot for reading this database's publications.
    let hasSubscribers: Bool
    let mayReplicate: Bool
    let mayCreate: Bool
    let mayUseTemporaryTables: Bool
    /// Nil if the publication does not exist.
    let ownsPublication: Bool?
    let table: SourceTable?
    /// The keys are the quoted names of the table's partitions.
    let identities: [String: ReplicaIdentity]
}
