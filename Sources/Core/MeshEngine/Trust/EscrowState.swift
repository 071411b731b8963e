// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// A server that cannot decrypt its records until an operator releases its key from escrow here.
package struct LockedServer: Sendable {
    package let certificate: Certificate
    /// The host from which it connected. A thief with a copy of its disk would use another one.
    package let host: String
    /// When it last requested the key.
    package let lastHeard: Instant
}

/// Tracks which peers hold this server's storage key in escrow, and which requests for the keys
/// held here an operator has yet to allow. See the article `SealedRecords`.
package struct KeyKeeping {
    /// How long an operator's permission is valid, and how long a server is listed as locked.
    package static let patience = Duration.seconds(900)
    /// Limits the listed pairs of server and host.
    static let lockedMax = 64
    /// Limits the keys that one link may store, and separately those that it may request.
    static let perLinkMax = 4

    private struct Caller: Hashable {
        let node: NodeID
        let host: String
    }

    /// This server's storage key; nil if its records are not encrypted.
    var own: StorageSeal?
    /// The peers that have confirmed that they hold the key, with their addresses if known.
    private var keepers: [NodeID: Address?] = [:]
    /// Whether one of the holders is a central server.
    private(set) var isWithCentre = false
    private var locked: [Caller: LockedServer] = [:]
    private var allowed: [Caller: Instant] = [:]

    var keeperCount: Int { keepers.count }

    /// Records that a peer holds this server's key, and returns whether it or its address is new.
    mutating func kept(by card: Certificate, at address: Address?) -> Bool {
        if card.ticket.isCentral { isWithCentre = true }
        if let known = keepers[card.node], known == address { return false }
        keepers[card.node] = .some(address)
        return true
    }

    /// Records an operator's permission to release a server's key once, to one host.
    mutating func allow(_ node: NodeID, _ host: String, now: Instant) {
        allowed = allowed.filter { now < $0.value }
        allowed[Caller(node: node, host: host)] = now.advanced(by: Self.patience)
    }

    func isAllowed(_ node: NodeID, _ host: String, now: Instant) -> Bool {
        allowed[Caller(node: node, host: host)].map { now < $0 } ?? false
    }

    /// Lists a server as locked, after its request was refused for lack of permission.
    mutating func refused(_ card: Certificate, _ host: String, now: Instant) {
        locked = locked.filter { now.since($0.value.lastHeard) < Self.patience }
        let caller = Caller(node: card.node, host: host)
        guard locked.count < Self.lockedMax || locked[caller] != nil else { return }
        locked[caller] = LockedServer(certificate: card, host: host, lastHeard: now)
    }

    /// Clears a server's permissions and requests, because it has received its key.
    mutating func handed(to node: NodeID) {
        allowed = allowed.filter { $0.key.node != node }
        locked = locked.filter { $0.key.node != node }
    }

    /// The servers that were refused within `timeout`.
    func locked(_ now: Instant) -> [LockedServer] {
        locked.values.filter { now.since($0.lastHeard) < Self.patience }
            .sorted { ($0.certificate.node, $0.host) < ($1.certificate.node, $1.host) }
    }
}
