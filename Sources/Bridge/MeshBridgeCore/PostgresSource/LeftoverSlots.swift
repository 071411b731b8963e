// SPDX-License-Identifier: Apache-2.0

/// Finds the slots that retain WAL although no bridge reads them.
package struct LeftoverSlots: Sendable {
    private let prefix: String
    /// The slots that the configured sources use on a primary, or nil if not all are known.
    private let configured: Set<String>?

    /// - Parameter servers: for each connection URL, the hosts that responded.
    package init(identity: BridgeIdentity, sources: [String], servers: [[ServerCatalog]]) {
        let shared: [String] = servers.joined().map { $0.sharedSlot(of: identity) }
        let former: [String] = sources.map { ReplicationNames.slot(of: $0, identity: identity) }
        prefix = ReplicationNames.slotPrefix(of: identity)
        configured = servers.contains(where: \.isEmpty) ? nil : Set(shared + former)
    }

    /// Returns one warning for each slot, with the statement that drops it.
    ///
    /// - Parameter tolerance: the bytes that a bridge of another name may retain on a primary.
    package func warnings(on server: ServerCatalog, host: String, tolerance: UInt64) -> [String] {
        server.slots.filter { $0.isOfBridge && !$0.isActive }.compactMap { slot in
            let fact: String = "retains \(slot.retainedBytes >> 20) MiB of WAL"
            let fix: String = "run there: SELECT pg_drop_replication_slot('\(slot.name)');"
            if server.isReplica { return "a slot left on the replica \(host) \(fact); \(fix)" }
            guard configured?.contains(slot.name) == false,
                slot.name.hasPrefix(prefix) || slot.retainedBytes >= tolerance
            else { return nil }
            return "an unused slot on \(host) \(fact); unless another bridge needs it, \(fix)"
        }
    }

    /// Fits warnings into a status without cutting a statement short.
    package static func summary(of warnings: [String]) -> String? {
        guard warnings.count > 1 else { return warnings.first }
        return "\(warnings[0]) (meshbridge check lists \(warnings.count - 1) more)"
    }
}
