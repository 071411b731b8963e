// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshPQ

/// A database's replication slot, and the advisory locks that elect the bridge which uses it.
///
/// Up to 0.3.0, each source had its own slot, and a lock of the same name. This type takes those
/// locks too, so that such a bridge never writes beside this one.
final class SharedSlot {
    private static let statusLifetime: Duration = .milliseconds(500)

    let connection: PostgresConnection
    let sharedName: String
    /// Differs from `sharedName` only if the server had no room to copy a source's own slot.
    private(set) var name: String
    var holds: SlotHolds = SlotHolds()
    private let identity: BridgeIdentity
    private var lockedSources: Set<String> = []
    private var adoptedSources: Set<String> = []
    private var lastStatus: (slot: ReplicationSlot?, time: ContinuousClock.Instant)?

    /// Throws `Standby` if another bridge uses the slot and has `source` too.
    init(
        _ connection: PostgresConnection, instance: DatabaseInstance, identity: BridgeIdentity,
        source: String
    )
        throws
    {
        self.connection = connection
        self.identity = identity
        sharedName = instance.slot(of: identity)
        name = sharedName
        do { try connection.takeLock(named: sharedName) } catch let standby as Standby {
            let held: [[String]] = try connection.query(
                """
                SELECT name FROM unnest(ARRAY[$1::text, $2::text]) name JOIN pg_locks
                ON (classid::bigint << 32) | objid::bigint = hashtextextended(name, 0)
                WHERE locktype = 'advisory'
                """, text: sharedName, ownSlot(of: source))
            guard held == [[sharedName]] else { throw standby }
            throw BridgeError(
                "another process of this bridge reads the database without this source; "
                    + "give both the same sources")
        }
    }

    func lock(_ sources: Set<String>) throws {
        for source in sources.subtracting(lockedSources).sorted() {
            try connection.takeLock(named: ownSlot(of: source))
            lockedSources.insert(source)
        }
    }

    /// Forgets the sources that were removed, or that now use another slot.
    func keep(only sources: Set<String>) throws {
        holds.sources = sources
        for source in lockedSources.subtracting(sources) {
            try connection.query(
                "SELECT pg_advisory_unlock(hashtextextended($1::text, 0))",
                text: ownSlot(of: source))
            lockedSources.remove(source)
            adoptedSources.remove(source)
        }
    }

    func status() throws -> ReplicationSlot? {
        let slot: ReplicationSlot? = try connection.decode(CatalogQuery.slot, text: name)
        lastStatus = (slot, .now)
        return slot
    }

    /// Serves all sources with one query, which also proves that the locks are still held.
    func recentStatus() throws -> ReplicationSlot? {
        if let lastStatus, .now - lastStatus.time < Self.statusLifetime { return lastStatus.slot }
        return try status()
    }

    /// Waits briefly until the WAL sender of a closed stream has exited.
    func awaitRelease() throws {
        let sql =
            "SELECT pg_sleep(0.01) FROM pg_replication_slots WHERE slot_name = $1::text AND active"
        let deadline: ContinuousClock.Instant = .now + .seconds(5)
        while try !connection.query(sql, text: name).isEmpty, .now < deadline {}
    }

    func drop() throws {
        try awaitRelease()
        try drop([name])
        holds.reset(to: .released)
    }

    /// Replaces the sources' own slots by a copy of the oldest, which has the WAL for all of them.
    /// The oldest is dropped last, so an interrupted attempt can be repeated.
    func adoptOwnSlots(closeStream: () -> Void) throws {
        guard adoptedSources != lockedSources else { return }
        let found: [String] = try connection.query(
            """
            SELECT slot_name FROM pg_replication_slots
            WHERE slot_name = ANY ($1::text[]) AND database = current_database()
            ORDER BY wal_status = 'lost', confirmed_flush_lsn
            """, [PostgresArray.text(lockedSources.map(ownSlot) + [name, sharedName]) { $0 }]
        ).map { $0[0] }
        if let oldest = found.first, found != [sharedName] {
            closeStream()
            try awaitRelease()
            try drop(Array(found.dropFirst()))
            name = oldest
            holds.reset(to: nil)
            if oldest != sharedName { try rename() }
        }
        adoptedSources = lockedSources
    }

    private func rename() throws {
        if try status()?.confirmed != nil {
            do {
                try connection.query(
                    "SELECT pg_copy_logical_replication_slot($1::text::name, $2::text::name)",
                    text: name, sharedName)
            } catch let error as PQError where error.sqlState == "53400" {
                return Log.info(identity.bridge, "all slots are in use, so \(name) keeps its name")
            }
        }
        try drop([name])
        name = sharedName
        Log.info(identity.bridge, "the sources now share the slot \(name)")
    }

    private func drop(_ names: [String]) throws {
        try connection.query(
            """
            SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
            WHERE slot_name = ANY ($1::text[])
            """, [PostgresArray.text(names) { $0 }])
    }

    private func ownSlot(of source: String) -> String {
        ReplicationNames.slot(of: source, identity: identity)
    }
}
