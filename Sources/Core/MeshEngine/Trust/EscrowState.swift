// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// A peer that cannot decrypt its records until an operator lets this server return its key.
package struct LockedServer: Sendable {
    package let certificate: Certificate
    /// The host from which it connected. A thief with a copy of its disk would use another one.
    package let host: String
    /// When it last requested the key.
    package let lastHeard: Instant
}

/// Tracks which peers keep a copy of this server's storage key (in *escrow*), and which peers wait
/// for an operator's permission to get their own key back. See the article `SealedRecords`.
package struct EscrowState {
    /// How long an operator's permission is valid, and how long a server is listed as locked.
    package static let timeout = Duration.seconds(900)
    /// Limits the listed pairs of server and host.
    static let lockedMax = 64
    /// Limits the keys that one link may store, and separately those that it may request.
    static let perLinkMax = 4

    private struct Requester: Hashable {
        let node: NodeID
        let host: String
    }

    /// This server's storage key; nil if its records are not encrypted.
    var ownKey: StorageCipher?
    /// The peers that have confirmed that they hold the key, with their addresses if known.
    private var holders: [NodeID: Address?] = [:]
    private(set) var isWithCentre = false
    private var locked: [Requester: LockedServer] = [:]
    private var allowed: [Requester: Instant] = [:]

    var holderCount: Int { holders.count }

    /// Records that a peer holds this server's key, and returns whether it or its address is new.
    mutating func addHolder(_ certificate: Certificate, at address: Address?) -> Bool {
        if certificate.ticket.isCentral { isWithCentre = true }
        if let known = holders[certificate.node], known == address { return false }
        holders[certificate.node] = .some(address)
        return true
    }

    /// Records an operator's permission to release a server's key once, to one host.
    mutating func allow(_ node: NodeID, _ host: String, now: Instant) {
        allowed = allowed.filter { now < $0.value }
        allowed[Requester(node: node, host: host)] = now.advanced(by: Self.timeout)
    }

    func isAllowed(_ node: NodeID, _ host: String, now: Instant) -> Bool {
        allowed[Requester(node: node, host: host)].map { now < $0 } ?? false
    }

    /// Lists a server as locked, after its request was refused for lack of permission.
    mutating func refused(_ certificate: Certificate, _ host: String, now: Instant) {
        locked = locked.filter { now.since($0.value.lastHeard) < Self.timeout }
        let requester = Requester(node: certificate.node, host: host)
        guard locked.count < Self.lockedMax || locked[requester] != nil else { return }
        locked[requester] = LockedServer(certificate: certificate, host: host, lastHeard: now)
    }

    /// Clears a server's permissions and requests, because it has received its key.
    mutating func released(to node: NodeID) {
        allowed = allowed.filter { $0.key.node != node }
        locked = locked.filter { $0.key.node != node }
    }

    func locked(_ now: Instant) -> [LockedServer] {
        locked.values.filter { now.since($0.lastHeard) < Self.timeout }
            .sorted { ($0.certificate.node, $0.host) < ($1.certificate.node, $1.host) }
    }
}
