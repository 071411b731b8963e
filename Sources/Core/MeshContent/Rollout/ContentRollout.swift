// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides which content a server downloads, serves, reverts and deletes, and what it reports.
///
/// Content is published to named channels as releases, which are signed, numbered sets of files. A
/// server serves at most one release of each channel, and activates it only once it is complete.
/// A release may reach the fleet in *stages*. A central server, the *coordinator*, opens each stage
/// once the previous stage has proved healthy.
///
/// This is a pure state machine: the server performs its effects on disk and on the network, and
/// the simulator performs them in virtual time. The article `ContentProtocol` specifies it.
package struct ContentRollout: Sendable {
    package private(set) var server: RolloutMember
    private let settings: RolloutSettings
    package private(set) var channels: [String: ChannelRollout]
    package private(set) var statuses: [NodeID: [ChannelProgress]] = [:]
    /// When the oldest and the newest known release were signed, in seconds since 1970.
    package private(set) var signingTimes: ClosedRange<Int64>?
    private var sitePeers: [NodeID] = []
    private var coordinator = StageCoordinator()
    private var census: ReleaseCensus = ReleaseCensus()
    private var reporter = StatusReporter()
    private var upgrades: UpgradeGate

    /// Starts from what is on disk. The first input must be all records that the server holds.
    package init(server: RolloutMember, settings: RolloutSettings, disk: [String: StoredChannel]) {
        self.server = server
        self.settings = settings
        upgrades = UpgradeGate(version: settings.version)
        channels = [:]
        for (name, stored) in disk {
            channels[name] = ChannelRollout(name, stored, server: server, settings: settings)
        }
    }

    /// Whether an activation or a health check (probe) is imminent, so ticks should be frequent.
    package var isBusy: Bool { channels.values.contains { $0.isBusy } }

    /// Whether the next tick must list the fleet, to open a stage or to count what sites serve.
    package func needsFleet(at time: RolloutTime) -> Bool {
        isCensusDue(at: time) || !pendingStages(at: time).isEmpty
    }

    /// The newest known release with these files.
    package func release(with manifest: Digest) -> Release? {
        for name in channels.keys.sorted() {
            let releases: [Release] = channels[name]?.catalog.releases ?? []
            if let release = releases.last(where: { $0.manifest == manifest }) { return release }
        }
        return nil
    }

    /// The stored releases that may be removed to free space, oldest first. Those that other sites
    /// still serve come last.
    package func evictable(at time: RolloutTime) -> [Release] {
        func rank(_ release: Release) -> (Int, UInt64) {
            (channels[release.channel]?.demand?[release.number] ?? 0, release.created)
        }
        return channels.keys.sorted().flatMap { self[$0].retention(at: time).evictable }
            .sorted { rank($0) < rank($1) }
    }

    package mutating func step(_ input: RolloutInput, at time: RolloutTime) -> [RolloutEffect] {
        var effects = apply(input, at: time)
        let names = channels.keys.sorted()
        for name in names {
            let peerReports: [ChannelProgress?] = sitePeers.map { peer in
                statuses[peer]?.first { $0.channel == name }
            }
            effects += self[name].advance(at: time, peers: peerReports)
        }
        upgrades.start(at: time.monotonic)
        channels[UpgradeGate.channel]?.consult(upgrades, at: time)
        // The result of an activation follows at once, so the state in between is not reported.
        guard !channels.values.contains(where: { $0.isSwitching }) else { return effects }
        let progress: [ChannelProgress] = names.compactMap { channels[$0]?.progress?.asWritten }
        if reporter.shouldReport(progress, at: time.monotonic) { effects.append(.report(progress)) }
        return effects
    }

    private mutating func apply(_ input: RolloutInput, at time: RolloutTime) -> [RolloutEffect] {
        let now = time.monotonic
        switch input {
        case .records(let records): return records.flatMap { apply($0) }
        case .tick(let peers, let fleet):
            sitePeers = peers
            let pending = pendingStages(at: time)
            let recorded = Set(pending.flatMap { self[$0.release.channel].catalog.decisions })
            let decisions = coordinator.decide(
                pending, halts: upgradeHalts, fleet: fleet, statuses: statuses, recorded: recorded,
                at: now)
            return decisions.map { RolloutEffect.decide($0) } + takeCensus(of: fleet, at: time)
        case .regrouped(let member):
            server = member
            for name in Array(channels.keys) { self[name].server = member }
        case .owns(let sitesOfOwnShard): coordinator.owned = sitesOfOwnShard
        case .refilling(let isRefilling): coordinator.isRefilling = isRefilling
        case .uploads(let name, let manifests): self[name].uploads = manifests
        case .downloadProgress(let name, let manifest, let bytes, let stall):
            self[name].downloadProgressed(manifest, bytes: bytes, stall: stall)
        case .stored(let name, let manifest): self[name].filesStored(manifest)
        case .downloadFailed(let name, let manifest, let reason):
            self[name].fail(manifest, reason: reason, at: now)
        case .damaged(let name, let manifest, let damage): self[name].damage[manifest] = damage
        case .evict(let name, let manifests): return [self[name].evict(manifests, at: time)]
        case .activated(let name, let error):
            let demand: [ReleaseNumber: Int]? = census.demand(in: name, statuses)
            if let demand { self[name].demand = demand }
            return self[name].activated(error: error, at: time)
        case .probed(let name, let run, let outcome):
            return self[name].probed(run: run, outcome, at: now)
        case .installer(let checkIn): upgrades.receive(checkIn, at: now)
        case .reportFailed: reporter.failed(at: now)
        }
        return []
    }

    private mutating func apply(_ record: RolloutRecord) -> [RolloutEffect] {
        switch record {
        case .release(let signed):
            let (name, number) = (signed.release.channel, signed.release.number)
            let time = Int64(clamping: signed.release.created / 1000)
            let known = signingTimes ?? time...time
            signingTimes = min(known.lowerBound, time)...max(known.upperBound, time)
            let wasNumberTaken = self[name].catalog.insert(signed)
            if wasNumberTaken { return [.notice(channel: name, number, .duplicateNumber)] }
        case .retired(let name, let number): self[name].catalog.retire(number)
        case .decision(let decision): self[decision.channel].catalog.decisions.insert(decision)
        case .status(let node, let progress):
            let read: [ChannelProgress] = progress.map(\.asRead)
            if statuses.updateValue(read, forKey: node) == nil { census.expire() }
            upgrades.observe(read, of: node)
        case .reset:
            for node in statuses.keys { upgrades.observe([], of: node) }
            statuses = [:]
            for name in Array(channels.keys) { self[name].catalog.decisions = [] }
        }
        return []
    }

    private func isCensusDue(at time: RolloutTime) -> Bool {
        server.isCoordinator && !channels.isEmpty && census.isDue(at: time.monotonic)
    }

    private mutating func takeCensus(
        of fleet: [RolloutMember], at time: RolloutTime
    ) -> [RolloutEffect] {
        guard !fleet.isEmpty, isCensusDue(at: time) else { return [] }
        census.list(fleet, except: server.site, owned: coordinator.owned, at: time.monotonic)
        var effects: [RolloutEffect] = []
        for name in channels.keys.sorted() {
            let demand: [ReleaseNumber: Int]? = census.demand(in: name, statuses)
            self[name].demand = demand
            effects += self[name].removeUnwanted(at: time)
        }
        return effects
    }

    /// A failed upgrade halts in any stage, because the servers of one stage install it in turn.
    private var upgradeHalts: [StageDecision] {
        guard server.isCoordinator, let catalog = channels[UpgradeGate.channel]?.catalog else {
            return []
        }
        return Set(upgrades.failures.values).sorted().compactMap { catalog[$0]?.release }
            .filter { !catalog.isHalted($0) }
            .map { StageDecision(channel: $0.channel, release: $0.number, stage: nil) }
    }

    private func pendingStages(at time: RolloutTime) -> [(release: Release, stage: Int)] {
        guard server.isCoordinator else { return [] }
        return channels.keys.sorted().flatMap { self[$0].catalog.pendingStages(at: time.local) }
    }

    private subscript(name: String) -> ChannelRollout {
        get {
            channels[name]
                ?? ChannelRollout(name, StoredChannel(), server: server, settings: settings)
        }
        set { channels[name] = newValue }
    }
}

/// Limits status writes: a change of state is reported at once, download progress every few
/// seconds, and the same status never twice.
private struct StatusReporter: Sendable {
    private static let interval = Duration.seconds(5)

    private var reported: [ChannelProgress] = []
    private var notBefore: Instant?
    private var hasFailed = false

    mutating func shouldReport(_ progress: [ChannelProgress], at now: Instant) -> Bool {
        guard hasFailed || progress != reported else { return false }
        let isSameState = progress.elementsEqual(reported) { new, old in
            (new.channel, new.target, new.phase, new.reason)
                == (old.channel, old.target, old.phase, old.reason) && new.active == old.active
        }
        if isSameState || hasFailed, let notBefore, now < notBefore { return false }
        (reported, hasFailed) = (progress, false)
        notBefore = now.advanced(by: Self.interval)
        return true
    }

    mutating func failed(at now: Instant) {
        hasFailed = true
        notBefore = now.advanced(by: Self.interval)
    }
}
