// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshLink
package import MeshTrust

/// Fetches the storage key of a server whose records are encrypted at rest, before it starts.
///
/// Peers hold the key in escrow. This state machine dials the candidates until one returns it. A
/// new server instead looks for a peer that accepts its key. See the article `SealedRecords`.
package struct KeySearch: Sendable {
    package enum Goal: Sendable {
        /// Retrieve the key with this hash.
        case key(Digest)
        /// Have a peer store this new key.
        case escrow(of: Bytes32)
    }

    package enum Effect: Sendable, Equatable {
        case dial(Address)
        case send(LinkID, LinkMessage)
        case close(LinkID)
        /// The search has succeeded: the key is known, and a peer holds it in escrow.
        case found(Bytes32)
        /// A peer has sent this server's certificate with an operator's approval.
        case enrol(Certificate)
        case note(Notice)
    }

    /// Explains to the operator why the search has not succeeded.
    package enum Notice: Sendable, Equatable {
        case refused(LinkMessage.KeyRefusal, by: String)
        /// This server was revoked, so no peer will return the key.
        case revoked(reason: String)
    }

    /// Limits the size of `discovered`, and also the number of notices.
    package static let candidatesMax = 64
    /// How often each address is dialled during the initial `fastPeriod`, and after it.
    package static let (dialInterval, slowDialInterval) = (
        Duration.seconds(10), Duration.seconds(30)
    )
    package static let fastPeriod = Duration.seconds(60)
    package static let timeout = Duration.seconds(8)

    private struct Connection {
        let certificate: Certificate
        let since: Instant
    }

    private let own: Certificate
    private let root: RootDocument
    private let goal: Goal
    private let startedAt: Instant
    /// The addresses that were passed to the initialiser, with the next dial of each.
    private var initialAddresses: [Address: Instant] = [:]
    /// The addresses from beacons and referrals, with the next dial and the last sighting of each.
    private var discovered: [Address: (due: Instant, lastSeen: Instant)] = [:]
    private var connections: [LinkID: Connection] = [:]
    private var revoked: Set<NodeID> = []
    private var reported: [Notice] = []
    private var isDone = false

    /// - Parameter addresses: where the holders of the key were last reached.
    package init(
        _ goal: Goal, own: Certificate, root: RootDocument, addresses: [Address], now: Instant
    ) {
        self.goal = goal
        self.own = own
        self.root = root
        startedAt = now
        for address in addresses { initialAddresses[address] = now }
    }

    /// Adds a discovered address. Beyond the limit, the least recently seen one is evicted.
    package mutating func addCandidate(at address: Address, now: Instant) {
        if initialAddresses[address] != nil { return }
        let due = discovered[address]?.due ?? now
        discovered[address] = (due, now)
        guard discovered.count > Self.candidatesMax else { return }
        let oldest = discovered.min { ($0.value.lastSeen, $0.key) < ($1.value.lastSeen, $1.key) }
        if let oldest { discovered[oldest.key] = nil }
    }

    package mutating func tick(_ now: Instant) -> [Effect] {
        if isDone { return [] }
        var effects: [Effect] = []
        for (id, connection) in connections.sorted(by: { $0.key < $1.key })
        where now.since(connection.since) > Self.timeout {
            effects.append(.close(id))
        }
        let next = now.advanced(
            by: now.since(startedAt) < Self.fastPeriod ? Self.dialInterval : Self.slowDialInterval)
        for (address, due) in initialAddresses.sorted(by: { $0.key < $1.key }) where due <= now {
            initialAddresses[address] = next
            effects.append(.dial(address))
        }
        for (address, entry) in discovered.sorted(by: { $0.key < $1.key }) where entry.due <= now {
            discovered[address]?.due = next
            effects.append(.dial(address))
        }
        return effects
    }

    package mutating func linkUp(_ id: LinkID, _ peer: Certificate, now: Instant) -> [Effect] {
        let mayHoldKey = peer.ticket.site == own.ticket.site || peer.ticket.isCentral
        let isTrusted: Bool = peer.isApproved && !revoked.contains(peer.node)
        let mayBringApproval: Bool = !own.isApproved
        guard !isDone, isTrusted, mayHoldKey || mayBringApproval else { return [.close(id)] }
        connections[id] = Connection(certificate: peer, since: now)
        // Peers ignore the requests of an unapproved server, so it waits for its approval first.
        guard own.isApproved else { return [] }
        // A central server that does not serve this site gets no request. It sends a referral.
        guard peer.ticket.escrowsKey(of: own.ticket) else { return [] }
        switch goal {
        case .key(let keyID): return [.send(id, .wantKey(keyID))]
        case .escrow(let key): return [.send(id, .deposit(key))]
        }
    }

    package mutating func linkDown(_ id: LinkID) { connections[id] = nil }

    /// Handles a peer's message, and ignores those that do not concern the search.
    package mutating func receive(_ id: LinkID, _ bytes: [UInt8]) -> [Effect] {
        guard !isDone, let connection = connections[id],
            let message = try? LinkMessage(decoding: bytes)
        else { return [] }
        switch (message, goal) {
        case (.certificate(let bytes), _):
            guard !own.isApproved, let certificate = try? Certificate(decoding: bytes, root: root),
                certificate.fingerprint == own.fingerprint
            else { return [] }
            isDone = true
            return [.enrol(certificate)]
        case (.revocation(let bytes), _): return applyRevocation(bytes)
        case (.referral(let list), _):
            follow(list, now: connection.since)
            return [.close(id)]
        case (.key(let key), .key(let keyID)) where StorageCipher.keyID(of: key) == keyID,
            (.deposited(let keyID), .escrow(let key)) where StorageCipher.keyID(of: key) == keyID:
            // The peer may have been revoked since it connected.
            guard own.isApproved, !revoked.contains(connection.certificate.node) else { return [] }
            isDone = true
            return [.found(key), .send(id, .goodbye), .close(id)]
        case (.noKey(let reason), .key):
            return note(.refused(reason, by: connection.certificate.ticket.fullName))
                + [.send(id, .goodbye), .close(id)]
        default: return []
        }
    }

    /// Adds the addresses of this site's shard to the candidates.
    private mutating func follow(_ referral: [[UInt8]], now: Instant) {
        let tickets = referral.compactMap { try? Certificate(decoding: $0, root: root).ticket }
        for address in tickets.flatMap({ $0.shard?.addresses ?? [] }) {
            addCandidate(at: address, now: now)
        }
    }

    private mutating func applyRevocation(_ bytes: [UInt8]) -> [Effect] {
        guard let revocation = try? Revocation(decoding: bytes, root: root), revocation.isTrusted
        else { return [] }
        revoked.insert(revocation.node)
        guard revocation.node == own.node || revocation.serials.contains(own.ticket.serial) else {
            return connections.filter { $0.value.certificate.node == revocation.node }.keys.sorted()
                .map { .close($0) }
        }
        return note(.revoked(reason: revocation.reason))
    }

    private mutating func note(_ notice: Notice) -> [Effect] {
        if reported.contains(notice) || reported.count >= Self.candidatesMax { return [] }
        reported.append(notice)
        return [.note(notice)]
    }
}
