// SPDX-License-Identifier: Apache-2.0

/// Keeps keys and values out of PostgreSQL's planner statistics, where samples would survive the
/// erasure of their records. It leaves the schema version alone, so that 0.2.0 can still run.
enum PlannerStatistics {
    /// The columns that may hold keys or values. `record.key` can be slow to clear, so it is last.
    private static let columns: [(table: String, name: String)] = [
        ("record", "bytes"), ("loser", "bytes"), ("answer", "bytes"), ("mark", "value"),
        ("notice", "key"), ("record", "key"),
    ]

    /// Stops the sampling, and clears the existing samples.
    ///
    /// - Returns: What is left for an administrator to do; nil if nothing is.
    static func exclude(_ pool: ConnectionPool) throws -> String? {
        do {
            try Transaction.run(.upkeep, on: pool, body: stopSampling)
            for (table, name) in columns {
                try Transaction.run(.upkeep, on: pool) { try clear(name, of: table, in: $0) }
            }
            return nil
        } catch let failure as PostgresFailure
            where [.permanent, .overloaded, .conflict, .diskFull].contains(failure.kind)
        {
            return
                "pg_stats may hold samples of keys and values, which survive an erasure: \(failure.message); see the section on erasure in the manual for PostgreSQL"
        }
    }

    private static func stopSampling(in transaction: Transaction) throws {
        for (table, name) in columns {
            let sampled: [Row] = try transaction.rows(
                """
                SELECT 1 FROM pg_attribute WHERE \(isColumn(name, of: table))
                AND attstattarget IS DISTINCT FROM 0
                """)
            guard !sampled.isEmpty else { continue }
            transaction.queue(
                """
                ALTER TABLE holdfast.\(identifier: table)
                ALTER \(identifier: name) SET STATISTICS 0
                """)
        }
        try transaction.commit()
    }

    private static func clear(_ name: String, of table: String, in transaction: Transaction) throws
    {
        let samples: [Row] = try transaction.rows(
            """
            SELECT has_table_privilege('pg_statistic', 'DELETE') FROM pg_stats
            WHERE schemaname = 'holdfast' AND tablename = \(table) AND attname = \(name)
            """)
        guard let mayDelete: Bool = samples.first?.only.bool else { return }
        if mayDelete {
            transaction.queue(
                """
                DELETE FROM pg_statistic WHERE (starelid, staattnum) =
                (SELECT attrelid, attnum FROM pg_attribute WHERE \(isColumn(name, of: table)))
                """)
        } else {
            // A table's owner can drop samples only by restating the type. That rewrites no row,
            // but it locks the table and rebuilds a partial index on the column.
            transaction.queue("SET LOCAL statement_timeout = '1s'")
            transaction.queue(
                "ALTER TABLE holdfast.\(identifier: table) ALTER \(identifier: name) TYPE bytea")
        }
        try transaction.commit()
    }

    private static func isColumn(_ name: String, of table: String) -> SQL {
        "attrelid = ('holdfast.' || \(table))::regclass AND attname = \(name)"
    }
}
