// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides which release (version) of one content channel to download, activate and keep.
///
/// A release rolls out in stages. The release is *open* to a server once that server's stage has
/// begun, and *due* once its activation time has come. After activation, the server runs a health
/// check, the *probe*. If the probe fails, the server falls back to the last healthy release. A
/// release's files are identified by the `Digest` of their list, the *manifest*.
///
/// Events only update state. `advance` then derives the next action from that state, so the same
/// code handles a new release, a retry and a restart.
package struct ChannelRollout: Sendable {
    /// The release that the server is working towards.
    private struct Target {
        let release: Release
        /// False for a scheduled release that is downloaded ahead of its time.
        var isDue: Bool
        var downloadedAt: Instant?
    }

    private struct Download {
        let manifest: Digest
        var bytes: UInt64 = 0
        var stallReason: String?
    }

    /// A failed download or activation.
    private struct Failure {
        let manifest: Digest
        let reason: String
        let retryAt: Instant
    }

    private static let retryDelay = Duration.seconds(60)

    private let name: String
    var server: RolloutMember
    private let settings: RolloutSettings
    package internal(set) var catalog = ReleaseCatalog()
    /// The manifests whose files are complete on disk.
    package private(set) var stored: Set<Digest>
    /// The manifests whose files a publisher is uploading to this server.
    var uploads: Set<Digest> = []
    var damage: [Digest: ContentDamage]
    /// How many other sites serve each release; nil until a central server has counted them.
    var demand: [ReleaseNumber: Int]?
    private var serving: ServingState
    /// The active release, if a wrong clock activated it before its time.
    private var earlyRelease: Release?
    private var target: Target?
    private var download: Download?
    private var failure: Failure?
    /// The last failed download that had stored something. Its files stay for the retries.
    private var interrupted: Download?
    private var offered: [Digest: Audience] = [:]
    private var isStarting = true
    private var upgrade: UpgradeGate.Verdict?

    init(_ name: String, _ disk: StoredChannel, server: RolloutMember, settings: RolloutSettings) {
        (self.name, self.server, self.settings) = (name, server, settings)
        stored = disk.manifests
        damage = disk.damage
        demand = server.isCoordinator ? nil : [:]
        serving = ServingState(
            name, disk, hasProbe: settings.hasProbe && name != UpgradeGate.channel)
    }

    package var active: ReleaseNumber? { serving.active }
    package var activeManifest: Digest? { serving.manifest }
    package var downloading: Digest? { download?.manifest }
    package var isUpgradeDue: Bool { upgrade?.isDue ?? false }

    /// Whether a formerly active release's files may still be served, for web pages that a browser
    /// loaded from that release and still has open.
    package func keepsServing(_ number: ReleaseNumber) -> Bool {
        guard let active, let past = release(number), !server.isOutsideGroup(of: past) else {
            return false
        }
        return number < active || number == serving.failedRelease
    }

    var isSwitching: Bool { serving.switching != nil }
    /// Whether an activation or a probe is imminent.
    var isBusy: Bool { serving.probe != nil || (target?.isDue == true && failure == nil) }

    // MARK: Events

    mutating func downloadProgressed(_ manifest: Digest, bytes: UInt64, stall: String?) {
        guard download?.manifest == manifest else { return }
        download = Download(manifest: manifest, bytes: bytes, stallReason: stall)
    }

    mutating func filesStored(_ manifest: Digest) {
        stored.insert(manifest)
        if download?.manifest == manifest { download = nil }
        if failure?.manifest == manifest { failure = nil }
        if interrupted?.manifest == manifest { interrupted = nil }
    }

    mutating func fail(_ manifest: Digest, reason: String, at now: Instant) {
        if let failed = download, failed.manifest == manifest {
            if failed.bytes > 0 { interrupted = failed }
            download = nil
        }
        failure = Failure(
            manifest: manifest, reason: reason, retryAt: now.advanced(by: Self.retryDelay))
    }

    mutating func activated(error: String?, at time: RolloutTime) -> [RolloutEffect] {
        guard let (release, isRevert) = serving.switching else { return [] }
        let effects = serving.finishSwitch(succeeded: error == nil)
        if let error {
            fail(release.manifest, reason: error, at: time.monotonic)
            return effects
        }
        failure = nil
        if isRevert { return effects }
        return effects + [prune(keepsPartial: expectsDownload(after: release), at: time)]
    }

    mutating func probed(run: UInt64, _ outcome: ProbeOutcome, at now: Instant) -> [RolloutEffect] {
        serving.probed(run: run, outcome, at: now)
    }

    mutating func consult(_ gate: UpgradeGate, at time: RolloutTime) {
        upgrade = release(active).flatMap { gate.verdict(on: $0, in: catalog, at: time) }
    }

    // MARK: Decisions

    /// - Parameter peers: the status of each other live server of the site, if it has reported one.
    mutating func advance(at time: RolloutTime, peers: [ChannelProgress?]) -> [RolloutEffect] {
        guard !isSwitching else { return [] }
        let now = time.monotonic
        if let failure, failure.retryAt <= now { self.failure = nil }
        var effects = isStarting ? serving.forgetFailureWithoutProbe() + resume(at: time) : []
        if let active = release(serving.active), server.isOutsideGroup(of: active) {
            effects += serving.deactivate()
        }
        effects += offerToPeers()
        effects += checkActivationTime(at: time)
        effects += retarget(at: time)
        if let earlyRelease, let due = target?.release, due.number < earlyRelease.number,
            canActivate(due)
        {
            return effects + serving.revert(to: due)
        }
        if serving.servesFailedRelease, serving.probe == nil,
            let fallback = release(serving.fallback), canActivate(fallback)
        {
            return effects + serving.revert(to: fallback)
        }
        // A release with an empty `activateAt` has no schedule, so it needs no reliable clock.
        if let target, let since = target.downloadedAt, canActivate(target.release),
            time.mayActivate || target.release.activateAt.isEmpty,
            Activation.isDue(
                target.release, readyFor: now.since(since), timeout: settings.peerTimeout,
                localTime: time.local, neighbours: peers)
        {
            return effects + serving.activate(target.release)
        }
        return effects + serving.runProbe(at: now)
    }

    private func release(_ number: ReleaseNumber?) -> Release? {
        number.flatMap { catalog[$0]?.release }
    }

    private func canActivate(_ release: Release) -> Bool {
        stored.contains(release.manifest) && failure?.manifest != release.manifest
            && !server.isOutsideGroup(of: release)
    }

    /// The lowest release number that may be activated. A server never moves backwards, except
    /// after a failed probe or an early activation. A release does not set this limit if its
    /// signing key was retired, or if the release is for a group that this server is not in.
    private var releaseMin: ReleaseNumber {
        let numbers: [ReleaseNumber] = [serving.active, serving.failedRelease].compactMap { $0 }
        return numbers.filter { number in
            let isForOtherGroup: Bool = release(number).map(server.isOutsideGroup) ?? false
            return !catalog.hasRetiredSigner(number) && !isForOtherGroup
        }.max() ?? .zero
    }

    /// Detects that a wrong clock activated the current release too early. If an older release is
    /// due, sets `earlyRelease` so that `advance` reverts. Otherwise stops serving the channel.
    private mutating func checkActivationTime(at time: RolloutTime) -> [RolloutEffect] {
        let alreadyReported = earlyRelease
        earlyRelease = nil
        guard let active = release(serving.active), let latest = time.latestPossible,
            active.activateAt > latest
        else { return [] }
        let notice = RolloutEffect.notice(channel: name, active.number, .activatedEarly)
        guard dueRelease(before: active, at: time) != nil else {
            return [notice] + serving.deactivate()
        }
        earlyRelease = active
        return alreadyReported == active ? [] : [notice]
    }

    private func dueRelease(before later: Release, at time: RolloutTime) -> Release? {
        catalog.releases.last { release in
            release.number < later.number && release.activateAt <= time.local
                && release.number != serving.failedRelease && catalog.isOpen(release, to: server)
                && !server.isOutsideGroup(of: release)
        }
    }

    /// Finishes what the previous process left undone.
    private mutating func resume(at time: RolloutTime) -> [RolloutEffect] {
        isStarting = false
        // If the active release is missing from the catalog, no files are known to be unneeded.
        guard let active = release(serving.active) else { return [] }
        if serving.lacksFallbackMarker {
            let earlier = catalog.releases.last { release in
                release.number < active.number && release.number != serving.failedRelease
                    && release.activateAt <= time.local && stored.contains(release.manifest)
            }
            serving.assume(fallback: earlier?.number)
        }
        return serving.probe == nil ? [prune(keepsPartial: true, at: time)] : []
    }

    /// Offers each stored manifest to the peers targeted by the newest release with that manifest.
    private mutating func offerToPeers() -> [RolloutEffect] {
        var effects: [RolloutEffect] = []
        var remaining = stored
        for release in catalog.releases.reversed() {
            if remaining.isEmpty { break }
            guard remaining.remove(release.manifest) != nil,
                offered.updateValue(release.audience, forKey: release.manifest) != release.audience
            else { continue }
            effects.append(.offer(release.manifest, release.audience))
        }
        return effects
    }

    /// Chooses and downloads `target`. The due release comes first, then each scheduled release.
    private mutating func retarget(at time: RolloutTime) -> [RolloutEffect] {
        let releaseMin = releaseMin
        // The candidates are the newer releases that this server may use, and the active release if
        // it has to be reloaded.
        let candidates = catalog.releases.reversed().prefix { $0.number >= releaseMin }.filter {
            release in
            catalog.isOpen(release, to: server) && !server.isOutsideGroup(of: release)
                && (release.number > releaseMin || needsReload(release))
        }
        let timeline = ReleaseTimeline(newestFirst: candidates, at: time.local)
        let missingUpcoming: Release? = timeline.upcoming.first { !stored.contains($0.manifest) }
        let due: Release? =
            timeline.current ?? earlyRelease.flatMap { dueRelease(before: $0, at: time) }
        let newTarget: Release? = due ?? missingUpcoming ?? timeline.upcoming.first
        if newTarget != target?.release {
            target = newTarget.map { Target(release: $0, isDue: false) }
            failure = nil
        }
        target?.isDue = due != nil
        if let newTarget, stored.contains(newTarget.manifest), target?.downloadedAt == nil {
            target?.downloadedAt = time.monotonic
        }

        var effects: [RolloutEffect] = []
        // Download the target. If this server lacks nothing itself, prefetch for the sites.
        var toFetch: Release? = newTarget.flatMap { stored.contains($0.manifest) ? nil : $0 }
        if toFetch == nil, missingUpcoming == nil { toFetch = neededBySites(above: releaseMin) }
        // One download at a time: partial files take space that the needed release may require.
        if let running = download?.manifest, running != (toFetch ?? missingUpcoming)?.manifest {
            download = nil
            if !uploads.contains(running) { effects.append(.cancelDownload(running)) }
        }
        if let toFetch, download == nil, failure?.manifest != toFetch.manifest {
            download = Download(manifest: toFetch.manifest)
            effects.append(.download(toFetch, base: serving.manifest))
        }
        return effects
    }

    /// Returns a release to prefetch for the sites. Sites download from their shard of the centre,
    /// and may be in an earlier stage than the shard. So a shard cannot wait for its own stage.
    private func neededBySites(above releaseMin: ReleaseNumber) -> Release? {
        guard server.isShard else { return nil }
        return catalog.releases.reversed().prefix { $0.number > releaseMin }.first {
            !stored.contains($0.manifest) && !catalog.isOpen($0, to: server)
                && !catalog.isHalted($0)
        }
    }

    /// Whether the active release's files are missing, or another release with the same number but
    /// different files has replaced it in the catalog.
    private func needsReload(_ release: Release) -> Bool {
        release.number == serving.active && !serving.servesFailedRelease
            && (release.manifest != serving.manifest || !stored.contains(release.manifest))
    }

    // MARK: Retention

    func retention(at time: RolloutTime) -> ChannelRetention {
        let wanted: [Digest?] = [download?.manifest, target?.release.manifest]
        return ChannelRetention(
            catalog: catalog, server: server, serving: serving, stored: stored,
            inUse: uploads.union(wanted.compactMap { $0 }), demand: demand, localTime: time.local)
    }

    /// Removes the releases that were kept for sites that no longer serve them.
    mutating func removeUnwanted(at time: RolloutTime) -> [RolloutEffect] {
        guard release(active) != nil, !isSwitching, serving.probe == nil,
            !stored.isSubset(of: retention(at: time).retained(count: settings.keep))
        else { return [] }
        return [prune(keepsPartial: true, at: time)]
    }

    /// Whether a download is to come that could take chunks from cancelled ones. A rollback is
    /// usually followed by a correction of the release that it interrupted.
    private func expectsDownload(after activated: Release) -> Bool {
        activated.rollbackOf != 0
            || catalog.releases.contains {
                $0.number > activated.number && !stored.contains($0.manifest)
                    && !server.isOutsideGroup(of: $0)
            }
    }

    /// Removes releases on request. A download that failed for lack of space is retried at once.
    mutating func evict(_ manifests: Set<Digest>, at time: RolloutTime) -> RolloutEffect {
        let evicted = manifests.intersection(retention(at: time).evictable.map(\.manifest))
        if !evicted.isEmpty { failure = nil }
        let known = stored.union(uploads).union(catalog.releases.map(\.manifest))
        return keep(known.subtracting(evicted), keepsPartial: true)
    }

    /// - Parameter keepsPartial: whether incomplete files stay, for a later transfer to reuse.
    private mutating func prune(keepsPartial: Bool, at time: RolloutTime) -> RolloutEffect {
        keep(retention(at: time).retained(count: settings.keep), keepsPartial: keepsPartial)
    }

    private mutating func keep(_ manifests: Set<Digest>, keepsPartial: Bool) -> RolloutEffect {
        let dropped = stored.union(catalog.releases.map(\.manifest)).subtracting(manifests)
        stored.formIntersection(manifests)
        if !keepsPartial { interrupted = nil }
        offered = offered.filter { manifests.contains($0.key) }
        damage = damage.filter { manifests.contains($0.key) }
        var numbers = Set(catalog.releases.filter { manifests.contains($0.manifest) }.map(\.number))
        if let active { numbers.insert(active) }
        let retention = RolloutEffect.Retention(
            releases: numbers, manifests: manifests, dropped: dropped, keepsPartial: keepsPartial)
        return .prune(channel: name, retention)
    }

    // MARK: Status

    /// What this server reports about the channel; nil until it knows a release.
    package var progress: ChannelProgress? {
        guard let latest = catalog.releases.last(where: { !server.isOutsideGroup(of: $0) }) else {
            return nil
        }
        let releaseMin = releaseMin
        if let active, let upgrade { return status(active, upgrade.phase, reason: upgrade.reason) }
        // Nobody may rely on a release before its probe has passed.
        if let active, let probe = serving.probe {
            let reason =
                "the probe for release \(active) could not be started; check the server's process and memory limits"
            return status(active, .ready, reason: probe.isPostponed ? reason : "")
        }
        if let failed = serving.failedRelease, failed == releaseMin {
            let reason =
                "the probe failed after release \(failed) was activated; publish a corrected release, or see 'probe_failed' in the log"
            guard let target, target.isDue else { return status(failed, .refused, reason: reason) }
            if serving.servesFailedRelease {
                return status(target.release.number, .failed, reason: reason)
            }
        }
        if let active, let servingProblem { return status(active, .failed, reason: servingProblem) }
        if let failure {
            let number = target?.release.number ?? active ?? latest.number
            let bytes: UInt64? =
                interrupted?.manifest == release(number)?.manifest ? interrupted?.bytes : nil
            return status(number, .failed, bytes: bytes ?? 0, reason: failure.reason)
        }
        if let release = target?.release {
            guard let download, download.manifest == release.manifest else {
                return status(release.number, .ready)
            }
            return status(
                release.number, .fetching, bytes: download.bytes, reason: download.stallReason ?? ""
            )
        }
        if let active, latest.number <= releaseMin { return status(active, .active) }
        return status(latest.number, .held)
    }

    private var servingProblem: String? {
        if let earlyRelease {
            let cause =
                failure?.reason ?? download?.stallReason ?? "returning to the release that is due"
            return "activated before \(earlyRelease.activateAt) by a wrong clock; \(cause)"
        }
        guard let damage = serving.manifest.flatMap({ self.damage[$0] }) else { return nil }
        let files = damage.files == 1 ? "1 file is" : "\(damage.files) files are"
        return
            "damaged: \(files) missing or modified; \(failure?.reason ?? damage.stall ?? "repairing")"
    }

    private func status(
        _ number: ReleaseNumber, _ phase: ChannelProgress.Phase, bytes: UInt64 = 0,
        reason: String = ""
    ) -> ChannelProgress {
        let release = release(number)
        let total: UInt64 = release?.totalBytes ?? 0
        let isStored = release.map { stored.contains($0.manifest) } ?? false
        return ChannelProgress(
            channel: name, active: active, target: number, phase: phase,
            storedBytes: isStored ? total : bytes, totalBytes: total, reason: reason)
    }
}
