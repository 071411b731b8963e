// SPDX-License-Identifier: Apache-2.0

/// Finds the slots that retain WAL although no bridge reads them, and a lack of free ones.
package struct LeftoverSlots: Sendable {
    private let identity: BridgeIdentity
    private let former: Set<String>
    /// The slots that the configured sources use on a primary, or nil if not all are known.
    private let configured: Set<String>?

    /// - Parameter servers: for each connection URL, the hosts that responded.
    package init(identity: BridgeIdentity, sources: [String], servers: [[ServerCatalog]]) {
        let shared: [String] = servers.joined().map { $0.sharedSlot(of: identity) }
        self.identity = identity
        former = Set(sources.map { ReplicationNames.slot(of: $0, identity: identity) })
        configured = servers.contains(where: \.isEmpty) ? nil : former.union(shared)
    }

    /// Returns one warning for each slot, with the statement that drops it.
    ///
    /// - Parameter tolerance: the bytes that a bridge of another name may retain on a primary.
    package func warnings(on server: ServerCatalog, host: String, tolerance: UInt64) -> [String] {
        let prefix: String = ReplicationNames.slotPrefix(of: identity)
        return server.slots.filter { $0.isOfBridge && !$0.isActive }.compactMap { slot in
            let fact: String = "retains \(slot.retainedBytes >> 20) MiB of WAL"
            let fix: String = "run there: SELECT pg_drop_replication_slot('\(slot.name)');"
            if server.isReplica { return "a slot left on the replica \(host) \(fact); \(fix)" }
            guard configured?.contains(slot.name) == false,
                slot.name.hasPrefix(prefix) || slot.retainedBytes >= tolerance
            else { return nil }
            return "an unused slot on \(host) \(fact); unless another bridge needs it, \(fix)"
        }
    }

    /// Warns if the bridge has taken what a backup needs.
    package func shortage(on server: ServerCatalog, host: String) -> String? {
        guard !server.isReplica,
            !server.shortages(shared: [server.sharedSlot(of: identity)], former: former).isEmpty
        else { return nil }
        return "\(host) has too few slots or WAL senders for pg_basebackup; run meshbridge check"
    }

    /// Warns if one URL has several primaries. Only the administrator knows which is outdated.
    package static func rivalry(among hosts: [(host: String, server: ServerCatalog)]) -> [String] {
        let primaries = hosts.filter { !$0.server.isReplica }
        guard Set(primaries.map(\.server.id)).count > 1 else { return [] }
        let names: String = primaries.map(\.host).joined(separator: " and ")
        return ["\(names) are primaries, and the bridge may follow either; demote the old one"]
    }

    /// Fits warnings into a status without cutting a statement short.
    package static func summary(of warnings: [String]) -> String? {
        guard warnings.count > 1 else { return warnings.first }
        return "\(warnings[0]) (meshbridge check lists \(warnings.count - 1) more)"
    }
}
