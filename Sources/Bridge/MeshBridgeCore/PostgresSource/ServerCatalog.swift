// SPDX-License-Identifier: Apache-2.0

/// What a PostgreSQL server says about its replication slots and WAL senders.
package struct ServerCatalog: Decodable, Sendable {
    /// A permanent slot, in any database.
    struct Slot: Decodable, Sendable {
        let name: String
        /// Whether it is being read, locked by a running bridge, or synchronized from the primary.
        let isActive: Bool
        let retainedBytes: UInt64

        var isOfBridge: Bool { name.hasPrefix("meshbridge_") }
    }

    /// `pg_basebackup` reads the files and the WAL separately, the latter through a temporary slot.
    private static let backup: (senders: Int, slots: Int) = (2, 1)
    /// Raising a limit takes a restart, so the advised value leaves room to grow.
    private static let headroom: Int = 10

    /// The port and start time, which identify the server whichever URL has led to it.
    package let id: String
    let database: String
    let user: String
    let isReplica: Bool
    let slotsMax: Int
    let sendersMax: Int
    /// This leaves out backups and bridges, which have no slot only for a while.
    let sendersWithoutSlot: Int
    let slots: [Slot]

    func sharedSlot(of identity: BridgeIdentity) -> String {
        ReplicationNames.sharedSlot(identity: identity, database: database, user: user)
    }

    package func isInUse(by identity: BridgeIdentity) -> Bool {
        slots.contains { $0.isActive && $0.name == sharedSlot(of: identity) }
    }

    /// Returns the limits that are too low for a bridge, the other consumers and a backup.
    ///
    /// - Parameter shared: the bridge's slots on this server, which need not exist yet.
    /// - Parameter former: the slots of single sources, which those replace.
    func shortages(shared: Set<String>, former: Set<String>) -> [UnmetRequirements.Problem] {
        let others: [Slot] = slots.filter { !shared.contains($0.name) && !former.contains($0.name) }
        // A replica that is disconnected will need its sender again.
        let senders: Int = sendersWithoutSlot + others.count { $0.isActive || !$0.isOfBridge }
        let limits: [(name: String, value: Int, needed: Int)] = [
            ("max_replication_slots", slotsMax, others.count + shared.count + Self.backup.slots),
            ("max_wal_senders", sendersMax, senders + shared.count + Self.backup.senders),
        ]
        // A replica stops replaying if its max_wal_senders is below the primary's.
        return limits.filter { $0.value < $0.needed }.map {
            UnmetRequirements.Problem(
                text: "Make room for the bridge and pg_basebackup. Run this and restart "
                    + "PostgreSQL on every replica first, and then on the primary",
                fix: "ALTER SYSTEM SET \($0.name) = \($0.needed + Self.headroom)")
        }
    }
}
