// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// A change, as a row of a sink's table. It is a class because an event is costly to copy.
final class PostgresRow {
    /// The columns. `life` is the author's writer generation, within which `sequence` counts.
    static let definition = """
        scope text COLLATE "C" NOT NULL, key text COLLATE "C" NOT NULL,
        entry text COLLATE "C" NOT NULL, id text NOT NULL, namespace text NOT NULL, site text,
        value jsonb, raw bytea, content_type text, etag text, siblings integer, author text,
        life text, sequence bigint, written_at timestamptz, snapshot text
        """
    static let keyColumns: [String] = ["scope", "key", "entry"]

    /// The index of its delivery in the batch being sent.
    let index: Int
    let event: FeedEvent
    /// Distinguishes the entries of a log that share a key.
    let entry: String
    /// The value for the jsonb column. If this is nil, the value goes into the column `raw`.
    var json: String?
    /// The inputs of the typed columns.
    var cells: [String?] = []
    private let snapshot: String?

    init(_ delivery: Delivery, index: Int) {
        (self.index, event, snapshot) = (index, delivery.event, delivery.snapshot)
        entry = event.isLogEntry ? event.id : ""
        json = event.isJSON ? event.text : nil
    }

    var primaryKey: [String] { [event.scope, event.key ?? "", entry] }

    static func insert(
        _ rows: ArraySlice<PostgresRow>, into table: String, typed: [TypedColumn], replaces: Bool
    ) -> PostgresStatement {
        var names = ["raw"]
        var values = ["unnest($1::bytea[])"]
        var arrays = [PostgresArray.bytea(rows) { $0.json == nil ? $0.event.body : nil }]
        func add(_ name: String, as type: String = "text", value: (PostgresRow) -> String?) {
            names.append(name)
            arrays.append(PostgresArray.text(rows, value))
            // In FROM, unnest would copy each array to a tuple store first.
            values.append("unnest($\(arrays.count)::text[])::\(type)")
        }
        add("id") { $0.event.id }
        add("namespace") { $0.event.namespace }
        add("site") { $0.event.site }
        add("value", as: "jsonb") { $0.json }
        add("content_type") { $0.event.contentType }
        add("etag") { $0.event.etag }
        add("siblings", as: "integer") { String($0.event.siblings ?? 0) }
        add("author") { $0.event.author }
        add("life") { $0.event.life }
        add("sequence", as: "bigint") { $0.event.sequence?.description }
        add("written_at", as: "timestamptz") { $0.event.writtenMs.flatMap(Timestamp.rfc3339) }
        add("snapshot") { $0.snapshot }
        for (index, column) in typed.enumerated() {
            let quotedName = PostgresConnection.identifier(column.name)
            add(quotedName, as: "\(column.type)") { $0.cells[index] }
        }
        let conflict = replaces ? replacement(of: names) : ""
        add("scope") { $0.event.scope }
        add("key") { $0.event.key }
        add("entry") { $0.entry }
        return PostgresStatement(
            sql: """
                INSERT INTO \(table) AS t (\(names.joined(separator: ", ")))
                SELECT \(values.joined(separator: ", ")) \(conflict)
                """, parameters: arrays, isPrepared: true)
    }

    /// The upsert clause. It skips unchanged rows, because a paused sink commits rows ahead of its
    /// progress, and may send them again. Rows are compared as text, so that 4.5 and 4.50 differ.
    private static func replacement(of columns: [String]) -> String {
        func list(_ prefix: String) -> String {
            columns.map { prefix + $0 }.joined(separator: ", ")
        }
        return """
            ON CONFLICT (scope, key, entry) DO UPDATE SET (\(list(""))) = (\(list("excluded.")))
            WHERE t.id <> excluded.id OR (\(list("t.")))::text <> (\(list("excluded.")))::text
            """
    }

    /// Encodes primary keys as one array for each of `keyColumns`.
    static func keyArrays(_ keys: [[String]]) -> [[UInt8]] {
        keyColumns.indices.map { column in PostgresArray.text(keys) { $0[column] } }
    }
}
