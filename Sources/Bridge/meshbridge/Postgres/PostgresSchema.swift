// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Creates the tables of a sink, and finds out what would prevent their use.
struct PostgresSchema {
    private struct Table {
        let name: String
        let definition: String
        let key: [String]
        var privileges = ["SELECT", "INSERT", "UPDATE", "DELETE"]
        var columns: [TypedColumn] = []
    }

    let settings: PostgresSettings
    let namespaces: [String]
    let connection: PostgresConnection

    var sinksTable: String { qualified("meshbridge_sinks") }
    var progressTable: String { qualified("meshbridge_progress") }
    func table(for namespace: String) -> String { qualified(settings.table(for: namespace)) }

    private func qualified(_ table: String) -> String {
        [settings.schema, table].map(PostgresConnection.identifier).joined(separator: ".")
    }

    private var tables: [Table] {
        let own = [
            Table(
                name: sinksTable, definition: "sink text, epoch bigint NOT NULL, cursor text",
                key: ["sink"], privileges: ["SELECT", "INSERT", "UPDATE"]),
            Table(
                name: progressTable, definition: "sink text, scope text, name text, value text",
                key: ["sink", "scope", "name"]),
        ]
        return own
            + Set(namespaces.map(table(for:))).sorted().map {
                Table(
                    name: $0, definition: PostgresRow.definition, key: PostgresRow.keyColumns,
                    columns: settings.columns)
            }
    }

    /// A query whose result changes when a table, its file, a column or the session is replaced.
    var identity: PostgresStatement {
        PostgresStatement(
            sql: """
                SELECT concat(pg_backend_pid(), array_agg((to_regclass(name)::oid,
                    pg_relation_filenode(to_regclass(name)), ARRAY(
                    SELECT (attnum, atttypid, atttypmod)::text FROM pg_attribute
                    WHERE attrelid = to_regclass(name) AND attname = ANY ($2::text[])
                    ORDER BY attnum))::text ORDER BY name))
                FROM unnest($1::text[]) AS name
                """,
            parameters: [
                PostgresArray.text(tables) { $0.name },
                PostgresArray.text(settings.columns) { $0.name },
            ])
    }

    /// Creates the missing tables, and returns their names.
    func createTables() throws -> [String] {
        // IF NOT EXISTS would need the privilege even where nothing is missing.
        let missing: [Table] = try tables.filter { try !exists($0) }
        for table in missing {
            let key = table.key.joined(separator: ", ")
            try connection.run(
                "CREATE TABLE \(table.name) (\(table.definition), PRIMARY KEY (\(key)))")
        }
        return missing.map(\.name)
    }

    func addColumns() throws {
        for table in tables {
            try requireKey(of: table)
            for statement in try additions(to: table) { try connection.run(statement) }
        }
    }

    /// Returns the JSON of a namespace's first and last rows, which the primary key finds at once.
    func sampleValues(of namespace: String) throws -> [String] {
        // A scope is `NAMESPACE@AUDIENCE`, and 'A' is the character after '@'.
        let ends: [String] = ["ASC", "DESC"].map { order in
            """
            (SELECT value FROM \(table(for: namespace))
            WHERE scope >= $1::text || '@' AND scope < $1::text || 'A'
            ORDER BY scope \(order), key \(order) LIMIT 100)
            """
        }
        let rows: [[String]] = try connection.query(
            ends.joined(separator: " UNION "), text: namespace)
        return rows.map { $0[0] }.filter { !$0.isEmpty }
    }

    /// Throws with the statements that an administrator has to run before the sink can start.
    func check() throws {
        if try isTrue("current_setting($1::text)::boolean", of: "transaction_read_only") {
            throw BridgeError("PostgreSQL: the database is read-only")
        }
        let role = try connection.query("SELECT quote_ident(current_user)", []).joined().joined()
        let statements = try remedies(for: role)
        guard statements.isEmpty else {
            throw BridgeError(
                "PostgreSQL: an administrator must run: \(statements.joined(separator: "; "));")
        }
    }

    private func remedies(for role: String) throws -> [String] {
        let schema = PostgresConnection.identifier(settings.schema)
        if try isTrue("to_regnamespace($1::text) IS NULL", of: schema) {
            return ["CREATE SCHEMA \(schema) AUTHORIZATION \(role)"]
        }
        guard try isTrue("has_schema_privilege($1::text, 'USAGE')", of: settings.schema) else {
            return ["GRANT USAGE, CREATE ON SCHEMA \(schema) TO \(role)"]
        }
        var statements: [String] = []
        let existing = try tables.filter(exists)
        if existing.count < tables.count,
            try !isTrue("has_schema_privilege($1::text, 'CREATE')", of: settings.schema)
        {
            statements.append("GRANT CREATE ON SCHEMA \(schema) TO \(role)")
        }
        for table in existing {
            try requireKey(of: table)
            let missing = try table.privileges.filter {
                try !isTrue("has_table_privilege($1::text, '\($0)')", of: table.name)
            }.joined(separator: ", ")
            if !missing.isEmpty {
                statements.append("GRANT \(missing) ON \(table.name) TO \(role)")
            }
            let additions = try additions(to: table)
            let isOwner = try isTrue(
                "pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = $1::text::regclass",
                of: table.name)
            if !isOwner { statements += additions }
        }
        return statements
    }

    private func isTrue(_ condition: String, of subject: String) throws -> Bool {
        try connection.query("SELECT \(condition)", text: subject) == [["t"]]
    }

    private func exists(_ table: Table) throws -> Bool {
        try isTrue("to_regclass($1::text) IS NOT NULL", of: table.name)
    }

    /// A table that was made by hand without its key would store repeated log entries twice.
    private func requireKey(of table: Table) throws {
        let hasKey = try isTrue(
            """
            relkind = 'v' OR EXISTS (
                SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND ARRAY(
                    SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid
                    AND attnum = ANY (indkey[:indnkeyatts - 1]) ORDER BY 1
                ) = '{\(table.key.sorted().joined(separator: ","))}')
            FROM pg_class c WHERE oid = $1::text::regclass
            """, of: table.name)
        guard hasKey else {
            let key = table.key.joined(separator: ", ")
            throw BridgeError("PostgreSQL: the table \(table.name) needs the primary key (\(key))")
        }
    }

    /// Returns SQL that adds missing columns. Throws if a column exists with another type, to which
    /// PostgreSQL might round the values.
    private func additions(to table: Table) throws -> [String] {
        try table.columns.compactMap { column in
            let name = PostgresConnection.identifier(column.name)
            guard let type = try attribute(column.name, of: table.name)?.type else {
                return "ALTER TABLE \(table.name) ADD \(name) \(column.type)"
            }
            if type == column.type.description { return nil }
            throw BridgeError(
                """
                PostgreSQL: the column \(name) of \(table.name) is \(type), not \(column.type); \
                change the setting, or drop the column to have it filled again
                """)
        }
    }

    /// Looks up a column in the catalog. One that is dropped and added again gets a new number.
    func attribute(_ name: String, of table: String) throws -> (number: String, type: String)? {
        try connection.rows(
            """
            SELECT attnum, format_type(atttypid, atttypmod) AS type FROM pg_attribute
            WHERE attrelid = $1::text::regclass AND attname = $2::text
            """, [Array(table.utf8), Array(name.utf8)]
        ).first.map { try ($0.text("attnum"), $0.text("type")) }
    }
}
