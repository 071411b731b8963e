// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Leaves this server's storage encryption key in escrow with peers, and keeps their keys. A key
/// may be held within its owner's site, or by that site's central servers. Central servers also
/// hold each other's keys (`Ticket.escrowsKey`).
///
/// The article `SealedRecords` has the rules. A locked server fetches its key with `KeySearch`.
struct KeyEscrow {
    private var state: EscrowState = EscrowState()
    private var usage: [LinkID: (deposits: Int, lookups: Int)] = [:]

    /// How many peers hold this server's key; nil if its records are not encrypted.
    var holders: (count: Int, isWithCentre: Bool)? {
        state.ownKey.map { _ in (state.holderCount, state.isWithCentre) }
    }

    /// If the whole site loses power, only the centre can return this server's key.
    var needsCentre: Bool { state.ownKey != nil && !state.isWithCentre }

    func lockedServers(now: Instant) -> [LockedServer] { state.locked(now) }

    mutating func remove(_ id: LinkID) { usage[id] = nil }

    mutating func handle(_ input: Input, links: LinkTable, now: Instant, _ out: inout Output) {
        switch input {
        case .encrypted(let cipher):
            state.ownKey = cipher
            for link in links.sorted { sendOwnKey(with: link, own: links.own, &out) }
        case .keyEscrowed(let id, let keyID):
            if let keyID, links[id] != nil { out.send(.deposited(keyID), to: id) }
        case .escrowedKeyFound(let id, let key):
            if let link = links[id] { returnKey(key, for: link, now: now, &out) }
        case .unlock(let node, let host): unlock(node, host: host, now: now)
        default: break
        }
    }

    func sendOwnKey(with link: Link, own: Certificate, _ out: inout Output) {
        guard let cipher = state.ownKey, link.certificate.ticket.escrowsKey(of: own.ticket)
        else { return }
        out.send(.deposit(cipher.key), to: link.id)
    }

    mutating func receive(
        _ message: LinkMessage, on link: Link, own: Certificate, membership: Membership,
        _ out: inout Output
    ) {
        switch message {
        case .deposit(let key):
            // The peer leaves its key with this server.
            guard own.ticket.escrowsKey(of: link.certificate.ticket),
                (usage[link.id]?.deposits ?? 0) < EscrowState.perLinkMax
            else { return out.count(.escrowRefused) }
            usage[link.id, default: (0, 0)].deposits += 1
            out.request(.escrowKey(link.id, link.node, key))
        case .deposited(let keyID):
            // The peer confirms that it holds this server's key, so save the peer's address.
            guard state.ownKey?.keyID == keyID else { return out.count(.escrowReceiptUnsolicited) }
            let address: Address? = link.origin.dialled ?? membership.member(link.node)?.address
            let isNewHolderOrAddress: Bool = state.addHolder(link.certificate, at: address)
            if isNewHolderOrAddress { out.emit(.saveKeyHolder(address)) }
        case .wantKey(let keyID):
            // The peer asks for its key back.
            guard (usage[link.id]?.lookups ?? 0) < EscrowState.perLinkMax else {
                return out.count(.keyRequestsOverLimit)
            }
            usage[link.id, default: (0, 0)].lookups += 1
            out.request(.findEscrowedKey(link.id, link.node, keyID))
        default: out.count(.messageUnknown)
        }
    }

    mutating func unlock(_ node: NodeID, host: String, now: Instant) {
        state.allow(node, host, now: now)
    }

    /// Returns a peer's key at once if the peer is on this site's LAN. Any other server may have
    /// been stolen, so it needs an operator's `unlock`. `key` is nil if the store found none.
    mutating func returnKey(_ key: Bytes32?, for link: Link, now: Instant, _ out: inout Output) {
        guard let key else { return out.send(.noKey(.notInEscrow), to: link.id) }
        let host: String = link.origin.host ?? link.origin.remote
        let isLocal: Bool = link.isSameSite && link.origin.isOnDiscoveryLAN
        guard isLocal || state.isAllowed(link.node, host, now: now) else {
            state.refused(link.certificate, host, now: now)
            out.count(.keyRequestOutsideLAN)
            return out.send(.noKey(.needsApproval), to: link.id)
        }
        state.released(to: link.node)
        out.count(.keyReturned)
        out.emit(.log(.keyReleased(link.certificate), link.id))
        out.send(.key(key), to: link.id)
    }
}
