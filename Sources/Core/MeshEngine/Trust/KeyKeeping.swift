// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// A server that is locked: its records are sealed, and it wants their key, which is kept here.
package struct LockedServer: Sendable {
    /// Who it is.
    package let certificate: Certificate
    /// From where it called, without a port: a thief with a copy of its disk calls from elsewhere.
    package let host: String
    /// When it asked last.
    package let lastHeard: Instant
}

/// Keys of sealed records: this server's own, which others keep, and those that it keeps for
/// others. The article `SealedRecords`.
package struct KeyKeeping {
    /// How long an operator's word holds, and how long a server is shown as locked.
    package static let patience = Duration.seconds(900)
    /// Most servers and hosts that are shown.
    static let lockedMax = 64
    /// Keys that are taken over one link, and as many that are looked up.
    static let perLinkMax = 4

    private struct Caller: Hashable {
        let node: NodeID
        let host: String
    }

    /// The seal of this server's own records; nil where they are not sealed.
    var own: StorageSeal?
    /// Who said that it keeps that, and where it was met; nil for nowhere.
    private var keepers: [NodeID: Address?] = [:]
    /// Whether one of them is of the centre.
    private(set) var isWithCentre = false
    private var locked: [Caller: LockedServer] = [:]
    private var allowed: [Caller: Instant] = [:]

    /// How many peers keep this server's key.
    var keeperCount: Int { keepers.count }

    /// A peer keeps this server's key.
    ///
    /// - Returns: whether it, or where it was met, is news.
    mutating func kept(by card: Certificate, at address: Address?) -> Bool {
        if card.ticket.isCentral { isWithCentre = true }
        if let known = keepers[card.node], known == address { return false }
        keepers[card.node] = .some(address)
        return true
    }

    /// An operator has a server's key handed out once, to one host.
    mutating func allow(_ node: NodeID, _ host: String, now: Instant) {
        allowed = allowed.filter { now < $0.value }
        allowed[Caller(node: node, host: host)] = now.advanced(by: Self.patience)
    }

    /// Whether an operator has allowed it.
    func isAllowed(_ node: NodeID, _ host: String, now: Instant) -> Bool {
        allowed[Caller(node: node, host: host)].map { now < $0 } ?? false
    }

    /// A server whose key is here is locked, and may not have it yet.
    mutating func refused(_ card: Certificate, _ host: String, now: Instant) {
        locked = locked.filter { now.since($0.value.lastHeard) < Self.patience }
        let caller = Caller(node: card.node, host: host)
        guard locked.count < Self.lockedMax || locked[caller] != nil else { return }
        locked[caller] = LockedServer(certificate: card, host: host, lastHeard: now)
    }

    /// A server has its key.
    mutating func handed(to node: NodeID) {
        allowed = allowed.filter { $0.key.node != node }
        locked = locked.filter { $0.key.node != node }
    }

    /// Who was refused within the patience.
    func locked(_ now: Instant) -> [LockedServer] {
        locked.values.filter { now.since($0.lastHeard) < Self.patience }
            .sorted { ($0.certificate.node, $0.host) < ($1.certificate.node, $1.host) }
    }
}
