// SPDX-License-Identifier: Apache-2.0

internal import GRDB
internal import MeshStore

/// One step from a schema version to the next.
package struct SchemaMigration: Sendable {
    /// The transaction in which a step runs.
    package struct Transaction {
        let db: Database

        /// Runs SQL statements.
        package func execute(_ sql: String) throws { try db.execute(sql: sql) }
    }

    let sql: String
    let convertRows: @Sendable (Transaction) throws -> Void

    /// Describes a step.
    ///
    /// - Parameters:
    ///   - sql: Every change to tables and indexes. A rebuild replays it on an empty database.
    ///   - convertRows: Runs after `sql`, for work such as recomputing row checksums.
    package init(
        sql: String, convertRows: @escaping @Sendable (Transaction) throws -> Void = { _ in }
    ) {
        self.sql = sql
        self.convertRows = convertRows
    }
}

/// The baseline schema and the ordered migrations that follow it.
package struct SchemaHistory: Sendable {
    /// The history that servers use. Append only; see `Documentation/Internals/Storage.md`.
    package static let released = SchemaHistory([])

    private let migrations: [SchemaMigration]

    /// Each migration raises the version by one.
    package init(_ migrations: [SchemaMigration]) { self.migrations = migrations }

    var latest: Int { Schema.baseline + migrations.count }
    var supported: ClosedRange<Int> { Schema.baseline...latest }

    /// Throws unless `version` can be migrated. Version 0 is an empty database.
    func check(_ version: Int) throws(StoreError) {
        if version == 0 || supported.contains(version) { return }
        throw version > latest
            ? .newerSchema(found: version, known: latest)
            : .olderSchema(found: version, known: latest)
    }

    /// Creates the tables and indexes of a supported version in an empty database.
    func create(version: Int, in db: Database) throws {
        try db.execute(sql: Schema.tables)
        for step in migrations.prefix(version - Schema.baseline) { try db.execute(sql: step.sql) }
        try db.execute(sql: "PRAGMA user_version = \(version)")
    }

    /// Applies the pending steps. Each commits together with its version number, so an
    /// interrupted upgrade resumes at the first step that did not commit.
    func migrate(_ pool: DatabasePool, from found: Int) throws {
        if found == 0 { try pool.write { try create(version: Schema.baseline, in: $0) } }
        for (version, step) in zip(supported.dropFirst(), migrations) where version > found {
            try pool.write { db in
                try db.execute(sql: step.sql)
                try step.convertRows(SchemaMigration.Transaction(db: db))
                try db.execute(sql: "PRAGMA user_version = \(version)")
                // A second copy identifies the schema if the file header is destroyed.
                try Meta.set(db, "schema", value: Array(String(version).utf8))
            }
        }
    }
}
