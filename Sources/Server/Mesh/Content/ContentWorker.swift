// SPDX-License-Identifier: Apache-2.0

package import Logging
package import MeshContent
package import MeshContentStore
package import MeshCore
package import MeshStore
internal import MeshTrust

/// Connects two state machines to the disk: `ContentRollout`, which decides when to download and
/// activate a release of files, and `ContentExchange`, which transfers its chunks between peers.
///
/// It runs on `ContentQueue`, which sends its messages and runs its background work. The
/// simulator does the same in virtual time.
package struct ContentWorker {
    /// Work that must not block the queue.
    package enum Background {
        case probe(channel: String, ReleaseNumber, run: UInt64)
        case report([ChannelProgress])
        case decide(StageDecision)
        case compute(Delta, TreeReader)
    }

    /// What `ContentQueue` does after each piece of work.
    package struct Output {
        /// The releases to serve over HTTP, if they have changed.
        var served: [String: ServedChannel]?
        package var messages: [UInt64: [[UInt8]]] = [:]
        package var linksToClose: [UInt64] = []
        package var background: [Background] = []
        var rejections: [(sender: String, cause: String)] = []

        package var changesServed: Bool { served != nil }
    }

    package let contentStore: DiskContentStore
    package var exchange: ContentExchange
    private(set) var rollout: ContentRollout
    /// The releases that publishers are uploading, by manifest.
    private(set) var uploads: [Digest: Release] = [:]
    /// The current download of each channel.
    private(set) var meters: [String: DownloadMeter] = [:]
    private(set) var events = Counters<NodeEvent>()
    var wallClock = ContentClock()
    /// The error of each channel's latest probe.
    var probeErrors: [String: String] = [:]
    private var repairs: ContentRepairs
    private var servedTrees: [Digest: ServedTree] = [:]
    private var scrubber: ContentScrubber
    private var output = Output()
    private let settings: ContentSettings
    private let logger: Logger
    private let clock: any ReadableClock

    package init(
        server: RolloutMember, settings: ContentSettings, logger: Logger, clock: any ReadableClock,
        report: @escaping (_ operation: String, any Error) -> Void
    ) throws {
        let contentStore = try DiskContentStore(
            root: settings.directory, reserve: settings.reserve, report: report)
        self.contentStore = contentStore
        self.settings = settings
        self.logger = logger
        self.clock = clock
        exchange = ContentExchange(tuning: settings.exchange, now: clock.now)
        repairs = ContentRepairs(contentStore: contentStore, logger: logger)
        scrubber = ContentScrubber(
            contentStore, bytesPerSecond: settings.scrubBytes, now: clock.now)
        rollout = ContentRollout(
            server: server,
            settings: RolloutSettings(
                keep: settings.keep, peerTimeout: settings.peerTimeout,
                hasProbe: settings.probe != nil, version: meshVersion),
            disk: contentStore.storedChannels)
        refreshServed()
    }

    package var now: Instant { clock.now }

    var time: RolloutTime { wallClock.time(by: clock, signed: rollout.signingTimes) }

    package var isBusy: Bool { !exchange.isIdle || rollout.isBusy }

    // MARK: The rollout

    /// Gives the rollout an input, performs its effects, and feeds their results back.
    package mutating func submit(_ input: RolloutInput) {
        var inputs = [input]
        while !inputs.isEmpty {
            let time = time
            for effect in rollout.step(inputs.removeFirst(), at: time) {
                if let result = perform(effect) { inputs.append(result) }
            }
        }
    }

    package mutating func tick(sitePeers: [NodeID], fleet: [RolloutMember]) {
        let time = time
        exchange.wanBytesPerSecond = settings.bytesPerSecond
        exchange.isWANOpen = isWithinHours(time.local)
        exchange.tick(time.monotonic)
        measureDownloads()
        submit(.tick(sitePeers: sitePeers, fleet: fleet))
        if let corrupt = scrubber.step(at: time.monotonic) { repair(corrupt) }
        for manifest in repairs.due(at: time.monotonic) { repair(manifest) }
        for manifest in contentStore.damagedTrees { reportDamage(manifest) }
    }

    func isWithinHours(_ local: String) -> Bool {
        settings.allowsDownload(at: String(local.suffix(5)))  // The local time ends in `HH:MM`.
    }

    private mutating func measureDownloads() {
        let previous = meters
        meters = [:]
        for (name, manifest) in rollout.channels.compactMapValues({ $0.downloading }) {
            guard let bytes = exchange.progress(manifest)?.bytes else { continue }
            var meter = DownloadMeter(manifest)
            if let known = previous[name], known.manifest == manifest { meter = known }
            meter.sample(bytes: bytes, exchange, at: now)
            meters[name] = meter
            submit(
                .downloadProgress(
                    channel: name, manifest: manifest, bytes: bytes, stall: meter.stall))
        }
    }

    private mutating func perform(_ effect: RolloutEffect) -> RolloutInput? {
        switch effect {
        case .offer(let manifest, let audience):
            // Files under repair are offered when the repair completes.
            guard exchange.progress(manifest) == nil else { break }
            // The audience may have grown, so every peer is told again.
            exchange.forget(manifest)
            exchange.markComplete(manifest, audience: audience)
        case .download(let release, let base): download(release, base: base)
        case .cancelDownload(let manifest): suspend(manifest)
        case .mark(let channel, let marker, let number):
            contentStore.mark(channel, marker, number: number)
        case .activate(let release): return activate(release)
        case .deactivate(let channel):
            contentStore.deactivate(channel)
            refreshServed()
        case .prune(let channel, let retention):
            for manifest in retention.dropped { exchange.forget(manifest) }
            contentStore.prune(
                channel, keeping: retention.manifests, numbers: retention.releases,
                sparesUnfinished: retention.keepsPartial)
            refreshServed()
        case .probe(let channel, let number, let run):
            output.background.append(.probe(channel: channel, number, run: run))
        case .report(let statuses): output.background.append(.report(statuses))
        case .decide(let decision): output.background.append(.decide(decision))
        case .notice(let channel, let number, let notice):
            if notice == .activated { refreshServed() }
            if let event = notice.event { events.add(event) }
            notice.log(number, of: channel, probeError: probeErrors[channel], to: logger)
        }
        return nil
    }

    /// Ends a transfer. Its chunks stay on disk for the next one.
    private mutating func suspend(_ manifest: Digest) {
        exchange.forget(manifest)
        contentStore.suspend(manifest)
    }

    private func activate(_ release: Release) -> RolloutInput {
        do throws(StoreError) {
            try contentStore.activate(release.channel, release.number, manifest: release.manifest)
            return .activated(channel: release.channel, error: nil)
        } catch {
            return .activated(channel: release.channel, error: "\(error)")
        }
    }

    mutating func refreshServed() {
        var served: [String: ServedChannel] = [:]
        for (name, channel) in rollout.channels where name != UpgradeGate.channel {
            served[name] = ServedChannel(
                name, channel, contentStore: contentStore, trees: servedTrees)
        }
        let releases = served.values.flatMap { [$0.active] + $0.previous }
        servedTrees = Dictionary(releases.map { ($0.tree.manifest, $0.tree) }) { tree, _ in tree }
        output.served = served
    }

    // MARK: The exchange

    /// Performs the exchange's effects, and returns everything that `ContentQueue` has to do.
    package mutating func takeOutput() -> Output {
        while true {
            for manifest in contentStore.takeNewlyDamaged() { repair(manifest) }
            let effects = exchange.takeEffects()
            if effects.isEmpty { break }
            for effect in effects { handle(effect) }
        }
        contentStore.endWrites()
        defer { output = Output() }
        return output
    }

    private mutating func handle(_ effect: ContentExchange.Effect) {
        switch effect {
        case .send(let link, let message):
            output.messages[link, default: []].append(message.encoded)
        case .close(let link, let reason):
            logger.log(
                .contentLinkClosed, "Closed a link because the peer sent an invalid message",
                metadata: ["reason": "\(reason)"])
            output.linksToClose.append(link)
        case .rejected(let peer, let cause): output.rejections.append((peer.ticket.fullName, cause))
        case .compute(let delta):
            let reader = TreeReader([delta.manifest, delta.base], in: contentStore)
            output.background.append(.compute(delta, reader))
        case .manifest(let manifest, let bytes): allocate(manifest, bytes)
        case .complete(let manifest): complete(manifest)
        case .unwritable(let manifest):
            abort(
                manifest, "could not write the release's files; check the disk and its free space")
        }
    }

    private func release(with manifest: Digest) -> Release? {
        uploads[manifest] ?? rollout.release(with: manifest)
    }

    private mutating func download(_ release: Release, base: Digest?) {
        exchange.startDownload(
            release.manifest, byteCount: Int(release.manifestBytes), audience: release.audience,
            old: base, now: clock.now)
    }

    /// Tells the exchange which chunks are on disk already.
    private mutating func beginTransfer(_ manifest: Digest) {
        exchange.startChunks(manifest, contentStore, now: clock.now)
    }

    private mutating func allocate(_ manifest: Digest, _ bytes: [UInt8]) {
        guard let channel = release(with: manifest)?.channel else { return }
        do throws(StoreError) {
            try store(manifest, bytes, channel: channel)
            beginTransfer(manifest)
        } catch {
            events.add(.contentRefused)
            logger.log(
                .contentRefused, "Cannot store a release; retrying in a minute",
                metadata: ["content.channel": "\(channel)", "error": "\(error)"])
            abort(manifest, "\(error)")
        }
    }

    private mutating func complete(_ manifest: Digest) {
        guard let release = release(with: manifest), contentStore.layout(manifest) != nil else {
            return
        }
        do throws(StoreError) {
            try contentStore.finish(manifest)
        } catch StoreError.busy {
            // A chunk that was counted as present has turned out to be corrupt.
            return beginTransfer(manifest)
        } catch {
            return abort(manifest, "\(error)")
        }
        exchange.markComplete(manifest, audience: release.audience)
        repairs.saveRemainingDamage(manifest)
        refreshServed()
        reportDamage(manifest)
        logger.log(
            .releaseComplete, "Stored all files of a release",
            metadata: ["content.channel": "\(release.channel)", "content.id": "\(manifest)"])
        submit(.stored(channel: release.channel, manifest: manifest))
    }

    private mutating func abort(_ manifest: Digest, _ reason: String) {
        let bytes: UInt64 = exchange.progress(manifest)?.bytes ?? 0
        suspend(manifest)
        guard let channel = release(with: manifest)?.channel else { return }
        submit(.downloadProgress(channel: channel, manifest: manifest, bytes: bytes, stall: nil))
        submit(.downloadFailed(channel: channel, manifest: manifest, reason: reason))
    }

    // MARK: Repair and eviction

    /// Repairs a release's files from this disk or from peers. Damaged files are not served.
    ///
    /// - Parameter suspects: the files that a request found damaged.
    mutating func repair(_ manifest: Digest, suspects: Set<Int> = []) {
        guard contentStore.isComplete(manifest) else { return }
        let isNewDamage: Bool = repairs.begin(manifest, suspects: suspects, at: now)
        if isNewDamage { events.add(.contentDamaged) }
        let corrupt = contentStore.damaged(manifest)
        let isAlreadyFetching: Bool = corrupt.elementsEqual(exchange.missing(manifest).joined())
        if let release = release(with: manifest), !isAlreadyFetching {
            exchange.forget(manifest)
            download(release, base: nil)
            beginTransfer(manifest)
        }
        repairs.saveRemainingDamage(manifest)
        refreshServed()
        reportDamage(manifest)
    }

    private mutating func reportDamage(_ manifest: Digest) {
        guard let channel = contentStore.layout(manifest)?.manifest.channel else { return }
        let damage = repairs.damage(manifest, exchange, at: now)
        submit(.damaged(channel: channel, manifest: manifest, damage))
    }

    /// Removes releases that `ContentRollout.evictable` has listed.
    mutating func evict(_ releases: [Release]) {
        for release in releases {
            logger.log(
                .releaseRemoved, "Removed an old release to free disk space",
                metadata: [
                    "content.channel": "\(release.channel)", "content.release": "\(release.number)",
                ])
        }
        for (channel, releases) in Dictionary(grouping: releases, by: \.channel) {
            submit(.evict(channel: channel, manifests: Set(releases.map(\.manifest))))
        }
    }

    /// Allocates a release's files. If they do not fit even in place of abandoned transfers, this
    /// first ends the uploads before `upload`, and removes as few old releases as it takes.
    private mutating func store(
        _ id: Digest, _ bytes: [UInt8], channel: String, upload: Release? = nil
    ) throws(StoreError) {
        let store: DiskContentStore = contentStore
        try store.begin(id, bytes, channel: channel) { layout in
            if let upload { endUploads(through: upload) }
            let candidates = rollout.evictable(at: time)
            let chosen = ContentSpace(store).evictions(
                for: layout, among: candidates.map(\.manifest))
            evict(Array(candidates.prefix(chosen.count)))
        }
    }

    // MARK: Uploads

    /// Makes room for a publisher's files, and protects them from pruning until `endUploads`.
    ///
    /// - Returns: the indexes of the chunks that the publisher must send.
    package mutating func beginUpload(
        _ release: Release, manifest bytes: [UInt8]
    ) throws(StoreError) -> [Range<Int>] {
        if contentStore.isComplete(release.manifest) {
            // The publisher may have intact copies of chunks that are corrupt here.
            repair(release.manifest)
        } else {
            try store(release.manifest, bytes, channel: release.channel, upload: release)
            download(release, base: rollout.channels[release.channel]?.activeManifest)
            beginTransfer(release.manifest)
        }
        uploads[release.manifest] = release
        reportUploads(of: release.channel)
        return exchange.missing(release.manifest)
    }

    /// Ends the upload of a release, and the abandoned uploads that preceded it.
    package mutating func endUploads(through published: Release) {
        for (manifest, upload) in uploads
        where upload.channel == published.channel && upload.number <= published.number {
            uploads[manifest] = nil
            guard rollout.release(with: manifest) == nil, manifest != published.manifest else {
                continue
            }
            suspend(manifest)
        }
        reportUploads(of: published.channel)
    }

    private mutating func reportUploads(of channel: String) {
        let manifests = Set(uploads.filter { $0.value.channel == channel }.keys)
        submit(.uploads(channel: channel, manifests: manifests))
    }
}
