// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshStore

/// Tells the lease holder that a standby is alive, through a row in the metadata table `mark`.
///
/// The row holds an 8-byte expiry time by the database's clock, and a hash of the erasures
/// (permanent removals of records) that the standby has applied to its local files. The last row is
/// kept after it expires, to show that the store once had a standby.
struct StandbyHeartbeat {
    private static let isHeartbeat: SQL = "name > 'standby/'::bytea AND name < 'standby0'::bytea"
    private static let now: SQL = "extract(epoch FROM now())::bigint"

    private let name: [UInt8] = Array("standby/".utf8) + Sodium.random(16)
    private var lastObserved: ObservedLease?
    private var lastSent: ContinuousClock.Instant?
    private var lastErased: ErasureMarks = [:]

    /// Writes a heartbeat, but only after seeing the holder renew its lease. A process that merely
    /// waits for its crashed predecessor's lease to expire must not count as a standby.
    mutating func sendIfDue(
        after observed: ObservedLease, erased: ErasureMarks, on pool: ConnectionPool
    ) throws {
        let previous: ObservedLease? = exchange(&lastObserved, with: observed)
        guard observed.holder != nil, previous != nil, previous != observed else { return }
        if let lastSent, .now - lastSent < observed.duration, erased == lastErased { return }
        let lifetimeSeconds: Int64 = 3 * observed.duration.components.seconds
        try Transaction.run(.upkeep, on: pool) { [name] transaction in
            transaction.queue(
                """
                INSERT INTO holdfast.mark
                VALUES(\(transaction.store), \(name),
                int8send(\(Self.now) + \(lifetimeSeconds)) || \(Self.hash(of: erased)))
                ON CONFLICT (store, name) DO UPDATE SET value = excluded.value
                """)
            transaction.queue(
                """
                DELETE FROM holdfast.mark WHERE store = \(transaction.store)
                AND \(Self.isHeartbeat) AND value < int8send(\(Self.now))
                """)
            try transaction.commit()
        }
        (lastSent, lastErased) = (.now, erased)
    }

    static func haveAllErased(in transaction: Transaction) throws -> Bool {
        let expected: [UInt8] = hash(of: try MetadataTable.erasures(in: transaction))
        return try transaction.rows(
            """
            SELECT 1 FROM holdfast.mark WHERE store = \(transaction.store) AND \(isHeartbeat)
            AND value >= int8send(\(now)) AND substring(value FROM 9) <> \(expected)
            """
        ).isEmpty
    }

    private static func hash(of marks: ErasureMarks) -> [UInt8] {
        let sorted: [UInt8] = marks.sorted { $0.key < $1.key }.flatMap(\.value)
        return Blake2b.hash(sorted).array
    }

    /// - Parameter expected: nil to expect one standby once any has run.
    static func count(expected: Int?, in transaction: Transaction) throws -> StandbyCount {
        let row: Row = try transaction.rows(
            """
            SELECT count(*) FILTER (WHERE value >= int8send(\(now))) AS running, count(*) AS total
            FROM holdfast.mark WHERE store = \(transaction.store) AND \(isHeartbeat)
            """)[0]
        return StandbyCount(
            running: row["running"].int, expected: expected ?? min(1, row["total"].int))
    }
}
