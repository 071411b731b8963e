// SPDX-License-Identifier: Apache-2.0

/// A column of a table, as the catalog describes it.
struct TableColumn {
    let name: String
    let type: SQLType

    var sql: SQL { "\(identifier: name)" }

    /// The columns other than `store`.
    static func all(of table: String, in transaction: Transaction) throws -> [TableColumn] {
        try transaction.rows(
            """
            SELECT attname::text AS name, atttypid::bigint AS type FROM pg_attribute
            WHERE attrelid = ('holdfast.' || \(table))::regclass AND attnum > 0
            AND attname <> 'store' AND NOT attisdropped ORDER BY attnum
            """
        ).map { row in
            let types: [SQLType] = [.bigint, .bytea, .text]
            guard let type: SQLType = types.first(where: { Int($0.scalar) == row["type"].int })
            else {
                throw PostgresFailure(
                    .permanent, "the column \(row["name"].text) of \(table) has an unexpected type")
            }
            return TableColumn(name: row["name"].text, type: type)
        }
    }
}
