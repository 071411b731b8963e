// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Signs this node's presences (liveness statements), each with a higher version than the last.
struct OwnPresence: Sendable {
    private(set) var presence: Presence
    private let key: SigningKey
    private let mesh: MeshID
    private let refutationInterval: Duration
    private var lastRefutation: Instant?

    init(
        _ identity: Membership.Identity, incarnation: Incarnation, port: UInt16, priority: UInt8,
        tuning: MembershipTuning
    ) {
        (key, mesh, refutationInterval) = (identity.key, identity.mesh, tuning.refutationInterval)
        presence = Presence(
            key: key, mesh: mesh, version: .init(incarnation: incarnation.value, counter: 1),
            status: .alive, wan: .untried, priority: priority, port: port)
    }

    /// Changes the fields that are not nil.
    ///
    /// - Returns: whether there is a new presence.
    mutating func update(status: Presence.Status?, wan: Presence.WAN?) -> Bool {
        let (status, wan) = (status ?? presence.status, wan ?? presence.wan)
        guard status != presence.status || wan != presence.wan else { return false }
        sign(presence.version.next, status: status, wan: wan)
        return true
    }

    mutating func advance(past version: Presence.Version) {
        sign(version.next, status: presence.status, wan: presence.wan)
    }

    /// Handles an accusation of this node.
    ///
    /// - Returns: `refuted` if there is a new presence, and otherwise the reason why not.
    mutating func refute(_ accused: Presence.Version, now: Instant) -> MembershipEvent {
        guard accused == presence.version, presence.status == .alive else {
            return .accusedOfThePast
        }
        if let lastRefutation, now.since(lastRefutation) < refutationInterval {
            return .refuteOverLimit
        }
        lastRefutation = now
        advance(past: accused)
        return .refuted
    }

    private mutating func sign(
        _ version: Presence.Version, status: Presence.Status, wan: Presence.WAN
    ) {
        presence = Presence(
            key: key, mesh: mesh, version: version, status: status, wan: wan,
            priority: presence.priority, port: presence.port)
    }
}
