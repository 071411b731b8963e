// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// A table of records: one row per key, or in a log one row per entry.
struct PostgresTable {
    static let columns = """
        scope text COLLATE "C" NOT NULL, key text COLLATE "C" NOT NULL,
        entry text COLLATE "C" NOT NULL, id text NOT NULL, namespace text NOT NULL, site text,
        value jsonb, raw bytea, content_type text, etag text, siblings integer, author text,
        life text, sequence bigint, written_at timestamptz, snapshot text,
        PRIMARY KEY (scope, key, entry)
        """

    /// Quoted, with its schema.
    let name: String
    let connection: PostgresConnection

    /// Applies deliveries in order, within the connection's transaction.
    func apply(_ deliveries: [Delivery]) throws -> [Rejection] {
        var rejections: [Rejection] = []
        var changes: [Delivery] = []
        for delivery in deliveries {
            switch delivery.event.type {
            case .change: changes.append(delivery)
            case .reset, .expiry: break
            case .complete, .retraction, .erasure:
                rejections += try applyChanges(exchange(&changes, with: []))
                rejections += try isolating([delivery]) { _ in try remove(after: delivery) }
            }
        }
        return try rejections + applyChanges(changes)
    }

    private func applyChanges(_ changes: [Delivery]) throws -> [Rejection] {
        // One statement cannot change a row twice. Keys are compared as bytes, not as Unicode.
        var seen = Set<[UInt8]>()
        let latest = changes.reversed().filter {
            seen.insert(Array("\($0.entry) \($0.event.scope) \($0.event.key ?? "")".utf8)).inserted
        }.reversed()
        let deletions = latest.filter { $0.event.deleted == true }
        let values = latest.filter { $0.event.deleted != true }
        return try isolating(deletions[...], run: delete) + isolating(values[...], run: store)
    }

    private func store(_ rows: ArraySlice<Delivery>) throws {
        do { try upsert(rows, asJSON: true) } catch let failure as PostgresConnection.Failure
            where rows.count == 1 && failure.isDataException
        {
            // jsonb cannot hold all JSON, such as \u0000. Such a value is stored as bytes.
            try connection.run("ROLLBACK TO attempt")
            try upsert(rows, asJSON: false)
        }
    }

    /// Runs a statement for all rows. If values are refused, halves the rows to find the culprits.
    private func isolating(
        _ rows: ArraySlice<Delivery>, run: (ArraySlice<Delivery>) throws -> Void
    ) throws -> [Rejection] {
        guard let first = rows.first else { return [] }
        try connection.run("SAVEPOINT attempt")
        do {
            try run(rows)
            try connection.run("RELEASE attempt")
            return []
        } catch let failure as PostgresConnection.Failure where failure.refusesData {
            try connection.run("ROLLBACK TO attempt; RELEASE attempt")
            guard rows.count > 1 else { return [Rejection(first, reason: failure.description)] }
            let half = rows.count / 2
            return try isolating(rows.prefix(half), run: run)
                + isolating(rows.dropFirst(half), run: run)
        }
    }

    private func primaryKeys(_ rows: ArraySlice<Delivery>) -> [[UInt8]] {
        [
            PostgresArray.text(rows) { $0.event.scope }, PostgresArray.text(rows) { $0.event.key },
            PostgresArray.text(rows) { $0.entry },
        ]
    }

    private func upsert(_ rows: ArraySlice<Delivery>, asJSON: Bool) throws {
        func json(_ event: FeedEvent) -> String? { asJSON && event.isJSON ? event.text : nil }
        let columns: [(name: String, type: String, value: (Delivery) -> String?)] = [
            ("id", "text", \.event.id), ("namespace", "text", \.event.namespace),
            ("site", "text", \.event.site), ("value", "jsonb", { json($0.event) }),
            ("content_type", "text", \.event.contentType), ("etag", "text", \.event.etag),
            ("siblings", "integer", { String($0.event.siblings ?? 0) }),
            ("author", "text", \.event.author), ("life", "text", \.event.life),
            ("sequence", "bigint", { $0.event.sequence.map { String($0) } }),
            ("written_at", "timestamptz", { $0.event.writtenMs.flatMap(Timestamp.rfc3339) }),
            ("snapshot", "text", \.snapshot),
        ]
        let names = ["raw"] + columns.map(\.name)
        let list = "scope, key, entry, " + names.joined(separator: ", ")
        let arrays = columns.indices.map { "$\($0 + 5)::text[]" }.joined(separator: ", ")
        let casts = columns.map { "\($0.name)::\($0.type)" }.joined(separator: ", ")
        let updates = names.map { "\($0) = excluded.\($0)" }.joined(separator: ", ")
        let raw = PostgresArray.bytea(rows) { json($0.event) == nil ? $0.event.body : nil }
        try connection.query(
            """
            INSERT INTO \(name) (\(list)) SELECT scope, key, entry, raw, \(casts)
            FROM unnest($1::text[], $2::text[], $3::text[], $4::bytea[], \(arrays)) AS t (\(list))
            ON CONFLICT (scope, key, entry) DO UPDATE SET \(updates)
            """, primaryKeys(rows) + [raw] + columns.map { PostgresArray.text(rows, $0.value) })
    }

    private func delete(_ rows: ArraySlice<Delivery>) throws {
        try connection.query(
            """
            DELETE FROM \(name) WHERE (scope, key, entry) IN
            (SELECT * FROM unnest($1::text[], $2::text[], $3::text[]))
            """, primaryKeys(rows))
    }

    /// Removes the states that a reset did not repeat, retracted log entries, or an erased key.
    private func remove(after marker: Delivery) throws {
        let event = marker.event
        if event.type == .complete, let snapshot = marker.snapshot {
            try connection.query(
                """
                DELETE FROM \(name)
                WHERE scope = $1::text AND entry = '' AND snapshot IS DISTINCT FROM $2::text
                """, text: event.scope, snapshot)
        } else if event.type == .erasure, let key = event.key {
            try connection.query(
                "DELETE FROM \(name) WHERE scope = $1::text AND key = $2::text", text: event.scope,
                key)
        } else if let author = event.author, let life = event.life, let last = event.sequence {
            try connection.query(
                """
                DELETE FROM \(name) WHERE scope = $1::text AND entry <> '' AND author = $2::text
                AND life = $3::text AND sequence > $4::text::numeric
                """, text: event.scope, author, life, String(last))
        }
    }
}

extension Delivery {
    /// Distinguishes the entries of a log that share a key.
    fileprivate var entry: String { event.isLogEntry ? event.id : "" }
}
