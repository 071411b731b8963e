// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Chooses what to request from a peer in a content download: the manifest, then the rarest chunks.
/// WAN peers are asked only for chunks that no responsive LAN peer offers, within the rate limit.
/// They are asked for patches where the download has a delta.
struct RequestScheduler {
    private let tuning: ContentTuning
    private var lastID: UInt32 = 0
    /// The bytes that may be requested over the WAN now: a token bucket with a one-second burst.
    private var budget: Int = 0
    private var refilledAt: Instant

    init(tuning: ContentTuning, now: Instant) {
        self.tuning = tuning
        refilledAt = now
    }

    mutating func refill(bytesPerSecond rate: Int, at now: Instant) {
        budget = min(budget + Int(Double(rate) * min(now.since(refilledAt).seconds, 1)), rate)
        refilledAt = now
    }

    /// The first part of a patch is charged before its size is known. Manifests are not charged.
    mutating func refund(_ bytes: Int, for delta: Delta) {
        if case .chunks = delta.subject { budget += bytes }
    }

    mutating func requestManifest(
        for fetch: inout ReleaseDownload, from peer: inout ContentExchange.Peer, now: Instant
    ) -> [ContentMessage] {
        guard !fetch.isManifestRequested,
            peer.inventory.unavailable[fetch.manifest]?.contains(PeerInventory.manifestIndex)
                != true
        else { return [] }
        if peer.servesDeltas(of: fetch.manifest) {
            fetch.advanceManifestDeltas()
            if fetch.deltas.current != nil {
                return requestPatch(for: &fetch, from: &peer, isRateLimited: false, now: now)
            }
        }
        if fetch.deltas.current?.isAwaitingResponse == true { return [] }
        fetch.deltas = DeltaQueue()
        fetch.isManifestRequested = true
        let id: UInt32 = register(
            .init(manifest: fetch.manifest, subject: .manifest, byteCount: 0, sentAt: now), &peer)
        return [.get(id, fetch.manifest, .manifest(offset: fetch.manifestBytes.count))]
    }

    /// Requests patches and chunks until the peer's window is full or the budget is spent.
    mutating func requestChunks(
        for fetch: inout ReleaseDownload, from peer: inout ContentExchange.Peer,
        others: [ContentExchange.Peer], isRateLimited: Bool, now: Instant
    ) -> [ContentMessage] {
        let manifest: Digest = fetch.manifest
        guard let layout = fetch.layout, let offer = peer.inventory.offers[manifest] else {
            return []
        }
        let unavailable: Set<Int> = peer.inventory.unavailable[manifest] ?? []
        let otherOffers = others.compactMap { $0.inventory.offers[manifest] }
        let nearerOffers = others.filter {
            !peer.isLAN && $0.isLAN && !$0.isSlow && $0.inventory.unavailable[manifest] == nil
        }.compactMap { $0.inventory.trustedOffer(of: manifest, tuning) }
        let hasNearerSource: (Int) -> Bool = { index in
            nearerOffers.contains { $0.contains(index) }
        }
        var messages: [ContentMessage] = []
        var reserved: Set<Int> = []
        if peer.servesDeltas(of: manifest) {
            fetch.deltas.advance { [states = fetch.chunks] delta in
                layout.byteCount(
                    of: delta.chunks.filter { states[$0] == .missing && !hasNearerSource($0) })
            }
            reserved = fetch.deltas.reserved
            messages = requestPatch(
                for: &fetch, from: &peer, isRateLimited: isRateLimited, now: now)
        }
        // The search would otherwise pass over all reserved chunks after each part of a patch.
        guard fetch.missing > reserved.count else { return messages }
        while peer.window.isOpen, peer.isLAN || !isRateLimited || budget > 0 {
            let next: [Int]? = fetch.next(
                tuning, bytes: peer.isLAN ? tuning.lanRequestBytes : tuning.wanRequestBytes,
                has: { offer.contains($0) && !unavailable.contains($0) && !reserved.contains($0) },
                hasNearerSource: hasNearerSource,
                holders: { index in otherOffers.count { $0.contains(index) } })
            guard let chunks = next, !chunks.isEmpty else { break }
            let request = RequestWindow.Request(
                manifest: manifest, subject: .chunks(chunks),
                byteCount: layout.byteCount(of: chunks), sentAt: now)
            if !peer.isLAN { budget -= request.byteCount }
            let id: UInt32 = register(request, &peer)
            messages.append(.get(id, manifest, .chunks(chunks.ranges, base: nil)))
        }
        return messages
    }

    private mutating func requestPatch(
        for fetch: inout ReleaseDownload, from peer: inout ContentExchange.Peer,
        isRateLimited: Bool, now: Instant
    ) -> [ContentMessage] {
        guard let delta = fetch.deltas.current?.delta else { return [] }
        var messages: [ContentMessage] = []
        while peer.window.isOpen, !isRateLimited || budget > 0,
            let part = fetch.deltas.current?.nextPart(from: peer.certificate.node)
        {
            let request = RequestWindow.Request(
                manifest: fetch.manifest, subject: .patch(delta, part: part.index),
                byteCount: part.byteCount, sentAt: now)
            if isRateLimited { budget -= request.byteCount }
            messages.append(.getPatch(register(request, &peer), delta, part: part.index))
        }
        return messages
    }

    /// Adds a request to the peer's window, and returns its number.
    private mutating func register(
        _ request: RequestWindow.Request, _ peer: inout ContentExchange.Peer
    ) -> UInt32 {
        lastID &+= 1
        peer.window.add(request, id: lastID)
        return lastID
    }
}
