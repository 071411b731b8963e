// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Decides when a *hole*, a record that corruption removed from a log, needs no repair any more.
///
/// Peers resend only live records. If a record is still absent once this server includes the state
/// of the peer that is closest to its author, it counts as omitted, as on any new server.
package struct Holes: Sendable {
    /// Who wrote a log.
    package enum Origin: Sendable {
        /// No peer's state shows whether a write ever left this server, so the store must know
        /// which holes are not lost writes.
        case own(harmless: SequenceSet)
        case neighbour
        /// A server of another site. This server acknowledges its writes only as its centre.
        case remote(site: String, isAcknowledged: Bool)
        /// A server that will never link again.
        case revoked
    }

    package private(set) var logs: [LogName: SequenceSet] = [:]
    /// For each scope with holes, when the last of them was found.
    package private(set) var foundAt: [Scope: Instant] = [:]

    package init() {}

    /// Replaces the holes with those that were read from the store before `now`.
    package mutating func update(to current: [LogName: SequenceSet], now: Instant) {
        let scopes: Set<Scope> = Set(current.keys.map(\.scope))
        foundAt = foundAt.filter { scopes.contains($0.key) }
        for (log, holes) in current
        where !holes.subtracting(logs[log] ?? SequenceSet()).ranges.isEmpty {
            foundAt[log.scope] = now
        }
        logs = current
    }

    /// The holes of a log that may be closed.
    ///
    /// - Parameter relays: the neighbours that replicate with the author in this server's place.
    package func omitted(
        from log: LogName, of origin: Origin, witnesses: [Witness], relays: Set<NodeID> = []
    ) -> SequenceSet {
        guard let holes = logs[log], let foundAt = foundAt[log.scope] else { return SequenceSet() }
        let sound: [Witness] = witnesses.filter { witness in
            guard let since = witness.includedSince, let condition = witness.condition else {
                return false
            }
            return since >= foundAt && condition.isFilled && !condition.hasHoles
        }
        let isProven: Bool = sound.contains { witness in
            if relays.contains(witness.node) { return true }
            return switch origin {
            case .own, .revoked: true
            case .neighbour: witness.node == log.author.node
            case .remote(let site, let isAcknowledged): !isAcknowledged || witness.site == site
            }
        }
        guard isProven else { return SequenceSet() }
        guard case .own(let harmless) = origin else { return holes }
        return holes.subtracting(holes.subtracting(harmless))
    }
}
