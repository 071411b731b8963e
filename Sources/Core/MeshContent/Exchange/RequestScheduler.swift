// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Chooses what to request from a peer in a content download: the manifest, then the rarest chunks.
/// WAN peers are asked only for chunks that no responsive LAN peer offers, within the rate limit.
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

    mutating func requestManifest(
        for fetch: inout ReleaseDownload, from peer: inout ContentExchange.Peer, now: Instant
    ) -> [ContentMessage] {
        guard !fetch.isManifestRequested,
            peer.inventory.unavailable[fetch.manifest]?.contains(PeerInventory.manifestIndex)
                != true
        else { return [] }
        fetch.isManifestRequested = true
        lastID &+= 1
        peer.window.add(.init(manifest: fetch.manifest, sentAt: now), id: lastID)
        return [.get(lastID, fetch.manifest, .manifest(offset: fetch.manifestBytes.count))]
    }

    /// Requests chunks until the peer's window is full or the budget is spent.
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
        var messages: [ContentMessage] = []
        while peer.window.isOpen, peer.isLAN || !isRateLimited || budget > 0 {
            let next = fetch.next(
                tuning, bytes: peer.isLAN ? tuning.lanRequestBytes : tuning.wanRequestBytes,
                has: { offer.contains($0) && !unavailable.contains($0) },
                hasNearerSource: { index in nearerOffers.contains { $0.contains(index) } },
                holders: { index in otherOffers.count { $0.contains(index) } })
            guard let (chunks, base) = next, !chunks.isEmpty else { break }
            var request = RequestWindow.Request(
                manifest: manifest, chunks: chunks.sorted(), sentAt: now)
            request.byteCount = chunks.reduce(0) { $0 + Int(layout.chunks[$1].byteCount) }
            var patchBase: ContentMessage.Base?
            // Ask for a patch against `base`, which lists chunks of the old release. The request
            // encodes both lists as ranges, so both must be in ascending order.
            if let base, let old = fetch.old, chunks == request.chunks, base == Set(base).sorted() {
                request.base = base
                patchBase = ContentMessage.Base(manifest: old, chunks: base.ranges)
            }
            if !peer.isLAN { budget -= request.byteCount }
            lastID &+= 1
            peer.window.add(request, id: lastID)
            messages.append(.get(lastID, manifest, .chunks(chunks.ranges, base: patchBase)))
        }
        return messages
    }
}
