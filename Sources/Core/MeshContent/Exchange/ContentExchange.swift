// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// Transfers releases between linked servers, as the article `ContentProtocol` specifies. A release
/// is a published set of files, identified here by the hash of its manifest.
///
/// This state machine takes links, messages and the time, and emits effects. `ContentSeeder`
/// and `DeltaSeeder` answer requests, and `RequestScheduler` makes them. Every chunk is checked
/// against its hash before it is stored. Peers of the same site (LAN) are preferred to others
/// (WAN), so only one copy crosses the WAN, through the site's gateway.
package struct ContentExchange: Sendable {
    /// An action for the host. The numbers identify links.
    package enum Effect: Sendable {
        case send(UInt64, ContentMessage)
        /// A manifest has arrived. The host reserves space and calls `startChunks`.
        case manifest(Digest, [UInt8])
        /// All chunks of a release are stored.
        case complete(Digest)
        /// A chunk of a release could not be stored.
        case unwritable(Digest)
        /// A peer has sent data that does not match its hash.
        case rejected(from: Certificate, cause: String)
        /// The peer broke the protocol, for the given reason.
        case close(UInt64, String)
        /// The host calls `Delta.compute` in the background, and then `computed`.
        case compute(Delta)
    }

    package enum StoreResult: Equatable, Sendable {
        case stored
        case corrupt(cause: String)
        case unwritable
        /// No transfer in progress has such a chunk.
        case unexpected
    }

    struct Peer {
        var certificate: Certificate
        let isLAN: Bool
        var inventory: PeerInventory = PeerInventory()
        var window: RequestWindow
        /// Whether a request has timed out since its last response with chunks.
        var isSlow: Bool = false
        /// Whether this server has yet to send it `servesDeltas`.
        var needsAnnouncement: Bool = true

        func servesDeltas(of manifest: Digest) -> Bool {
            !isLAN && inventory.offers[manifest]?.isComplete == true
        }
    }

    package var wanBytesPerSecond: Int? {
        get { scheduler.bytesPerSecond }
        set { scheduler.bytesPerSecond = newValue }
    }
    /// Whether the download hours allow requesting chunks from other sites now.
    package var isWANOpen: Bool = true
    package private(set) var counters: Counters<ContentEvent> = Counters()
    package private(set) var wanBytes: UInt64 = 0
    package private(set) var lanBytes: UInt64 = 0

    private let tuning: ContentTuning
    private(set) var peers: [UInt64: Peer] = [:]
    private var inProgress: [Digest: ReleaseDownload] = [:]
    private var seeder: ContentSeeder = ContentSeeder()
    private var deltaSeeder: DeltaSeeder
    private var scheduler: RequestScheduler
    private var nextAnnouncement: Instant
    private var effects: [Effect] = []

    package init(tuning: ContentTuning = ContentTuning(), now: Instant) {
        self.tuning = tuning
        deltaSeeder = DeltaSeeder(cacheBytes: tuning.patchCacheBytes)
        scheduler = RequestScheduler(tuning: tuning, now: now)
        nextAnnouncement = now
    }

    package mutating func takeEffects() -> [Effect] { exchange(&effects, with: []) }

    package var isIdle: Bool { inProgress.isEmpty }

    /// Until the manifest has supplied the `layout` (list of chunks), `chunksMissing` is `Int.max`.
    package func progress(_ manifest: Digest) -> (bytes: UInt64, chunksMissing: Int)? {
        inProgress[manifest].map { ($0.progressBytes, $0.layout == nil ? .max : $0.missingCount) }
    }

    /// The bytes that have arrived of each wanted release; empty outside the download hours.
    package var downloads: [Digest: UInt64] {
        isWANOpen ? inProgress.mapValues(\.arrivedBytes) : [:]
    }

    /// The indices of the chunks that a download still needs, in order.
    package func missing(_ manifest: Digest) -> [Range<Int>] {
        inProgress[manifest]?.missing.members().ranges ?? []
    }

    /// The missing chunks that no peer can supply; empty while a request is outstanding.
    package func unavailableChunks(_ manifest: Digest) -> [Digest] {
        guard let download = inProgress[manifest], let layout = download.layout,
            download.unrequested == download.missing
        else { return [] }
        var chunks: ChunkSet = download.missing
        for peer in peers.values {
            let supply: ChunkSet = peer.inventory.supply(of: manifest, among: chunks, tuning)
            chunks.subtract(supply)
        }
        return chunks.members().map { layout.chunks[$0].id }
    }

    // MARK: Links and time

    package mutating func linkUp(_ link: UInt64, _ certificate: Certificate, isLAN: Bool) {
        let window = RequestWindow(isLAN: isLAN, tuning: tuning)
        peers[link] = Peer(certificate: certificate, isLAN: isLAN, window: window)
        for manifest in seeder.manifests { offer(manifest, to: [link]) }
    }

    /// Updates the peers' server groups. A peer that joins a group is offered the group's releases.
    package mutating func regroup(by fleet: FleetState) {
        for (link, peer) in peers.sorted(by: { $0.key < $1.key }) {
            let certificate = fleet.withCurrentGroups(peer.certificate)
            guard certificate.groups != peer.certificate.groups else { continue }
            peers[link]?.certificate = certificate
            for manifest in seeder.manifests { offer(manifest, to: [link]) }
        }
    }

    package mutating func linkDown(_ link: UInt64, now: Instant) {
        guard let peer = peers.removeValue(forKey: link) else { return }
        deltaSeeder.linkDown(link)
        for request in peer.window.outstanding { requeue(request) }
        sendRequests(now)
    }

    /// Bytes are moving on a link, so an outstanding response may just be queued behind them.
    package mutating func progressed(_ link: UInt64, now: Instant) {
        peers[link]?.window.recordProgress(at: now)
    }

    package mutating func tick(_ now: Instant) {
        deltaSeeder.tick(now)
        for link in peers.keys.sorted() {
            for request in peers[link]?.window.tick(now) ?? [] {
                counters.add(.answerLate)
                peers[link]?.isSlow = true
                inProgress[request.manifest]?.timeOut(request.subject)
            }
            peers[link]?.inventory.expireUnavailable(at: now)
        }
        scheduler.refill(at: now)
        if nextAnnouncement <= now {
            nextAnnouncement = now.advanced(by: tuning.announceInterval)
            for manifest in inProgress.keys.sorted() {
                let unannounced: [Int] = inProgress[manifest]?.unannounced ?? []
                if unannounced.isEmpty { continue }
                inProgress[manifest]?.unannounced = []
                let links = links { $0.isLAN && $0.inventory.offers[manifest]?.isComplete != true }
                offer(manifest, only: unannounced, to: links)
            }
        }
        sendRequests(now)
    }

    // MARK: Releases

    package mutating func markComplete(_ manifest: Digest, audience: Audience) {
        let wasComplete: Bool = seeder.isComplete(manifest)
        seeder.add(manifest, audience: audience, isComplete: true)
        inProgress[manifest] = nil
        if !wasComplete { offer(manifest, to: peers.keys.sorted()) }
    }

    package mutating func forget(_ manifest: Digest) {
        seeder.remove(manifest)
        inProgress[manifest] = nil
    }

    /// Starts a download. `old` is a stored release that may share most of its content.
    package mutating func startDownload(
        _ manifest: Digest, byteCount: Int, audience: Audience, old: Digest?, now: Instant
    ) {
        guard inProgress[manifest] == nil, !seeder.isComplete(manifest) else { return }
        inProgress[manifest] = ReleaseDownload(
            manifest, byteCount: byteCount, audience: audience, old: old)
        sendRequests(now)
    }

    /// Starts requesting chunks, once the host has reserved space for them.
    package mutating func startChunks(_ manifest: Digest, _ store: some ContentStore, now: Instant)
    {
        guard let layout = store.layout(manifest) else { return }
        guard var download = inProgress[manifest] else { return }
        download.setLayout(layout, old: download.old.flatMap(store.layout)) {
            store.hasChunk(manifest, $0)
        }
        inProgress[manifest] = download
        seeder.add(manifest, audience: download.audience, isComplete: false)
        offer(manifest, to: links(where: \.isLAN))
        if inProgress[manifest]?.isComplete == true { effects.append(.complete(manifest)) }
        sendRequests(now)
    }

    /// Stores a chunk from a publisher or a file.
    package mutating func insert(
        _ manifest: Digest, _ index: Int, bytes: [UInt8], store: inout some ContentStore
    ) -> StoreResult {
        if seeder.isComplete(manifest) { return .stored }
        guard inProgress[manifest]?.layout?.chunks.indices.contains(index) == true else {
            return .unexpected
        }
        if inProgress[manifest]?.missing.contains(index) == false { return .stored }
        let result = storeChunks(bytes, as: [index], of: manifest, store: &store)
        guard result == .stored else { return result }
        if inProgress[manifest]?.isComplete == true { effects.append(.complete(manifest)) }
        return .stored
    }

    // MARK: Sending

    package mutating func computed(_ delta: Delta, _ outcome: Delta.Outcome, now: Instant) {
        effects += deltaSeeder.computed(delta, outcome, counters: &counters, now: now)
    }

    private func links(where isIncluded: (Peer) -> Bool) -> [UInt64] {
        peers.compactMap { isIncluded($0.value) ? $0.key : nil }.sorted()
    }

    private mutating func offer(
        _ manifest: Digest, only unannounced: [Int]? = nil, to links: [UInt64]
    ) {
        let chunks: [Range<Int>] = (unannounced ?? inProgress[manifest]?.storedChunks ?? []).ranges
        for link in links {
            guard let peer = peers[link] else { continue }
            let messages = seeder.offers(of: manifest, chunks: chunks, to: peer.certificate)
            if !messages.isEmpty, !peer.isLAN, peer.needsAnnouncement {
                peers[link]?.needsAnnouncement = false
                effects.append(.send(link, .servesDeltas))
            }
            effects += messages.map { .send(link, $0) }
        }
    }

    private mutating func sendRequests(_ now: Instant) {
        effects += scheduler.schedule(&inProgress, from: &peers, isWANOpen: isWANOpen, now: now)
    }

    private mutating func requeue(_ request: RequestWindow.Request) {
        inProgress[request.manifest]?.requeue(request.subject)
    }

    // MARK: Receiving

    package mutating func receive(
        _ bytes: [UInt8], from link: UInt64, _ store: inout some ContentStore, now: Instant
    ) {
        guard let certificate = peers[link]?.certificate else { return counters.add(.late) }
        let message: ContentMessage
        do throws(WireError) { message = try ContentMessage(decoding: bytes) } catch {
            counters.add(.malformed)
            return effects.append(.close(link, "a content message is malformed: \(error)"))
        }
        defer { sendRequests(now) }
        switch message {
        case .offer(let manifest, let offer):
            let isAccepted = peers[link]?.inventory.add(offer, of: manifest, wanted: inProgress)
            if isAccepted == false { counters.add(.offerOverLimit) }
        case .get(let id, let manifest, let wanted):
            let response = seeder.response(
                to: wanted, of: manifest, from: certificate, store: store, counters: &counters)
            effects.append(.send(link, .give(id, response)))
        case .give(let id, let response):
            guard let request = peers[link]?.window.complete(id, at: now) else {
                return counters.add(.answerUnasked)
            }
            count(bytes: response.byteCount, from: link)
            switch request.subject {
            case .manifest(let offset):
                receiveManifest(response, at: offset, of: request.manifest, from: link, now: now)
            case .chunks(let indices):
                receiveChunks(response, indices, to: request, from: link, store: &store, now: now)
            case .patch(let delta, let part):
                scheduler.refund(request.byteCount - response.byteCount, for: delta)
                receivePatch(response, part: part, of: delta, from: link, store: &store, now: now)
            }
            for delta in inProgress[request.manifest]?.deltas.takeEnded() ?? [] {
                let name: Digest = delta.name(in: store)
                store.removePatch(name)
            }
        case .servesDeltas: break
        case .getPatch(let id, let delta, let part):
            guard seeder.mayRead(delta, certificate) else {
                counters.add(.requestRefused)
                return effects.append(.send(link, .give(id, .lack)))
            }
            let request = DeltaSeeder.Request(id: id, delta: delta, part: part)
            effects += deltaSeeder.receive(request, from: link, counters: &counters, now: now)
        }
    }

    /// A wrong patch is not held against the peer, because its parts may come from two servers that
    /// compress differently.
    private mutating func receivePatch(
        _ response: ContentMessage.Response, part: Int, of delta: Delta, from link: UInt64,
        store: inout some ContentStore, now: Instant
    ) {
        let manifest: Digest = delta.manifest
        guard inProgress[manifest] != nil else { return counters.add(.answerLate) }
        let target: [UInt8]? = inProgress[manifest]?.receivePatch(
            response, part: part, of: delta, store: &store, counters: &counters)
        guard let target else { return }
        if case .manifest(let offset) = delta.subject {
            inProgress[manifest]?.isManifestPatched = true
            return receiveManifest(.bytes(target), at: offset, of: manifest, from: link, now: now)
        }
        let result = storeChunks(target, as: delta.chunks, of: manifest, store: &store)
        if case .corrupt = result { counters.add(.deltaWrong) }
        report(result, of: manifest)
    }

    private mutating func receiveManifest(
        _ response: ContentMessage.Response, at offset: Int, of manifest: Digest, from link: UInt64,
        now: Instant
    ) {
        guard inProgress[manifest]?.layout == nil,
            inProgress[manifest]?.manifestBytes.count == offset,
            var download = inProgress.removeValue(forKey: manifest)
        else { return counters.add(.answerLate) }
        defer { inProgress[manifest] = download }
        download.isManifestRequested = false
        guard case .bytes(let part) = response, !part.isEmpty,
            download.manifestBytes.count + part.count <= download.manifestByteCount
        else {
            return markUnavailable([PeerInventory.manifestIndex], of: manifest, on: link, now: now)
        }
        if offset == 0 { download.manifestSenders = [] }
        download.manifestSenders.insert(link)
        let hasOneSender: Bool = download.manifestSenders.count == 1
        guard hasOneSender || !download.needsOneSender else {
            download.manifestBytes = []
            return
        }
        download.manifestBytes += part
        guard download.manifestBytes.count == download.manifestByteCount else { return }
        if Manifest.id(ofManifest: download.manifestBytes) == manifest {
            // Nothing more is requested until the host calls `startChunks`.
            download.isManifestRequested = true
            effects.append(.manifest(manifest, download.manifestBytes))
        } else if download.isManifestPatched {
            counters.add(.deltaWrong)
            download.manifestBytes = []
            download.isManifestPatched = false
        } else {
            counters.add(.manifestWrong)
            download.manifestBytes = []
            download.needsOneSender = true
            guard hasOneSender else { return }
            reject("the manifest \(manifest) does not match its hash", of: manifest, from: link)
        }
    }

    private mutating func receiveChunks(
        _ response: ContentMessage.Response, _ indices: [Int], to request: RequestWindow.Request,
        from link: UInt64, store: inout some ContentStore, now: Instant
    ) {
        let manifest: Digest = request.manifest
        guard inProgress[manifest]?.layout != nil else { return counters.add(.answerLate) }
        peers[link]?.isSlow = false
        guard case .bytes(let bytes) = response else {
            markUnavailable(indices, of: manifest, on: link, now: now)
            return requeue(request)
        }
        let result = storeChunks(bytes, as: indices, of: manifest, store: &store)
        if case .corrupt(let cause) = result {
            counters.add(.chunkWrong)
            reject(cause, of: manifest, from: link)
        }
        if result != .stored { requeue(request) }
        report(result, of: manifest)
    }

    /// Tells the host if storing a response has ended the download.
    private mutating func report(_ result: StoreResult, of manifest: Digest) {
        if result == .unwritable {
            counters.add(.chunkUnwritable)
            effects.append(.unwritable(manifest))
        } else if inProgress[manifest]?.isComplete == true {
            effects.append(.complete(manifest))
        }
    }

    private mutating func reject(_ cause: String, of manifest: Digest, from link: UInt64) {
        peers[link]?.inventory.recordCorruption(of: manifest)
        if let peer = peers[link] {
            effects.append(.rejected(from: peer.certificate, cause: cause))
        }
    }

    /// Verifies and stores concatenated chunks, up to the first failure.
    private mutating func storeChunks(
        _ bytes: [UInt8], as indices: [Int], of manifest: Digest, store: inout some ContentStore
    ) -> StoreResult {
        guard let layout = inProgress[manifest]?.layout else { return .unexpected }
        let chunks = layout.chunks
        guard bytes.count == layout.byteCount(of: indices) else {
            return .corrupt(cause: "chunks of \(layout.manifest.channel) have the wrong length")
        }
        var rest: ArraySlice<UInt8> = bytes[...]
        for index in indices {
            let chunk = Array(rest.prefix(Int(chunks[index].byteCount)))
            rest = rest.dropFirst(chunk.count)
            guard Manifest.id(of: chunk) == chunks[index].id else {
                return .corrupt(cause: "\(layout.describe(chunk: index)) does not match its hash")
            }
            // A patch may include stored chunks, whose files can be hard links into other releases.
            if inProgress[manifest]?.missing.contains(index) == false { continue }
            guard store.write(manifest, index, bytes: chunk) else { return .unwritable }
            inProgress[manifest]?.markStored(index)
        }
        return .stored
    }

    private mutating func markUnavailable(
        _ indices: [Int], of manifest: Digest, on link: UInt64, now: Instant
    ) {
        counters.add(.answerLacking)
        let retryAt: Instant = now.advanced(by: tuning.retryDelay)
        peers[link]?.inventory.markUnavailable(indices, of: manifest, until: retryAt)
    }

    private mutating func count(bytes: Int, from link: UInt64) {
        if peers[link]?.isLAN == true {
            lanBytes += UInt64(bytes)
        } else {
            wanBytes += UInt64(bytes)
        }
    }
}
