// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshCore

/// Fills newly configured typed columns from the JSON in the table's own rows. The mesh cannot
/// supply those values, because it may have expired some of them.
struct PostgresBackfill {
    let schema: PostgresSchema
    let progress: PostgresProgress
    let pipeline: PostgresPipeline

    /// Fills the columns that the rows of a namespace lack, in one transaction.
    ///
    /// A value that does not fit its column stays NULL. In that case, the method throws `DataGap`
    /// without committing, and adds the namespace to `reported`. The caller's retry then commits.
    /// The loss is thus reported before the commit, so a crash cannot hide it.
    func run(namespace: String, reported: inout Set<String>) throws {
        let table = schema.table(for: namespace)
        let columnIDs = try schema.settings.columns.map { column in
            try column.fingerprint + (schema.attribute(column.name, of: table)?.number ?? "")
        }
        let filled = try progress.filledColumns(of: namespace).split(separator: " ")
            .map(String.init)
        if filled == columnIDs { return }
        let columns = zip(schema.settings.columns, columnIDs).filter { !filled.contains($1) }.map(
            \.0)
        if !columns.isEmpty, let gap = try fill(columns, of: namespace),
            reported.insert(namespace).inserted
        {
            throw gap
        }
        try progress.setFilledColumns(of: namespace, to: columnIDs.joined(separator: " "))
        try pipeline.commit(after: [])
        reported.remove(namespace)
    }

    private func fill(_ columns: [TypedColumn], of namespace: String) throws -> DataGap? {
        let table = schema.table(for: namespace)
        let query = """
            SELECT scope, key, entry, value, encode(raw, 'hex') AS raw, content_type FROM \(table)
            WHERE namespace = $1::text
            """
        var failureCount = 0
        var example: String?
        try pipeline.scan(query, text: [namespace], pageSize: 200) { rows in
            let cells = try rows.map { try TypedColumn.cells(of: columns, in: Self.json(of: $0)) }
            for case .failure(let error) in cells.joined() {
                failureCount += 1
                example = example ?? error.description
            }
            let arrays = columns.indices.map { index in
                PostgresArray.text(cells) { try? $0[index].get() }
            }
            let keys: [[String]] = try rows.map { try PostgresRow.keyColumns.map($0.text) }
            try schema.connection.query(
                Self.update(columns, of: table), PostgresRow.keyArrays(keys) + arrays)
        }
        return example.map {
            DataGap("\(failureCount) stored values stay NULL in new columns of \(table); \($0)")
        }
    }

    private static func json(of row: TextRow) throws -> [UInt8]? {
        guard try MediaType.isJSON(row.text("content_type")) else { return nil }
        let value: String = try row.text("value")
        return try value.isEmpty ? Hex.decode(row.text("raw")) : Array(value.utf8)
    }

    private static func update(_ columns: [TypedColumn], of table: String) -> String {
        // Parameters 1 to 3 are the primary key (scope, key, entry). The new values follow.
        let inputs = (1...columns.count + 3).map { "unnest($\($0)::text[]) AS c\($0)" }
        let assignments = zip(columns, 4...).map {
            "\(PostgresConnection.identifier($0.name)) = new.c\($1)::\($0.type)"
        }
        return """
            UPDATE \(table) AS t SET \(assignments.joined(separator: ", "))
            FROM (SELECT \(inputs.joined(separator: ", "))) AS new
            WHERE (t.scope, t.key, t.entry) = (new.c1, new.c2, new.c3)
            """
    }
}
