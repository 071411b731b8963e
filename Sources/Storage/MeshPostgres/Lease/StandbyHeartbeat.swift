// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshStore

/// Tells the lease holder that a standby is alive, in a row of the metadata table `mark` with an
/// expiry by the database's clock. The last row stays after its expiry, as evidence that the store
/// has had a standby.
///
/// The expiry is followed by a hash of the erasures that the standby has removed from its files.
struct StandbyHeartbeat {
    private static let isHeartbeat: SQL = "name > 'standby/'::bytea AND name < 'standby0'::bytea"
    private static let now: SQL = "extract(epoch FROM now())::bigint"

    private let name: [UInt8] = Array("standby/".utf8) + Sodium.random(16)
    private var lastObserved: ObservedLease?
    private var lastSent: ContinuousClock.Instant?
    private var lastErased: ErasureMarks = [:]

    /// Sends only after a renewal, because a process that waits for the lease of its crashed
    /// predecessor is no standby.
    mutating func sendIfDue(
        after observed: ObservedLease, erased: ErasureMarks, on pool: ConnectionPool
    ) throws {
        let previous: ObservedLease? = lastObserved
        lastObserved = observed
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
            SELECT count(*) FILTER (WHERE value >= int8send(\(now))), count(*) FROM holdfast.mark
            WHERE store = \(transaction.store) AND \(isHeartbeat)
            """)[0]
        return StandbyCount(running: row.int(0), expected: expected ?? min(1, row.int(1)))
    }
}
