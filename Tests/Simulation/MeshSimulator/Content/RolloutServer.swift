// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore

/// One server in a `RolloutSimulation`: the real state machine, on a modelled disk, with modelled
/// downloads and probes.
final class RolloutServer {
    let name: String
    let member: RolloutMember
    private let settings: RolloutSettings
    /// How far the site's clock is ahead, in minutes.
    private let timeZone: Int
    private unowned let world: RolloutSimulation

    // These survive a crash.
    private var disk = StoredChannel()
    private var records: [RolloutRecord] = []
    private var statuses: [NodeID: (serial: Int, lines: [ChannelProgress])] = [:]

    private var rollout: ContentRollout?
    /// Counts processes, so that the timers of one that crashed do nothing.
    private var process = 0
    /// The running downloads, each with a serial number.
    private var downloads: [Digest: Int] = [:]
    /// Until then, nothing from other servers arrives.
    var partitionedUntil = Instant(nanoseconds: 0)

    init(
        _ name: String, _ member: RolloutMember, settings: RolloutSettings, timeZone: Int,
        world: RolloutSimulation
    ) {
        self.name = name
        self.member = member
        self.settings = settings
        self.timeZone = timeZone
        self.world = world
    }

    var isRunning: Bool { rollout != nil }
    var minute: Int { world.minute + timeZone }
    var storedFiles: Set<Int> { Set(disk.manifests.map { SimulatedPublisher.files(of: $0) }) }
    var latestRelease: SignedRelease? {
        rollout?.channels[SimulatedPublisher.channel]?.catalog.latest
    }

    func start() {
        rollout = ContentRollout(
            server: member, settings: settings, disk: [SimulatedPublisher.channel: disk])
        let known: [RolloutRecord] = statuses.sorted { $0.key < $1.key }.map {
            RolloutRecord.status($0.key, $0.value.lines)
        }
        submit(.records(records + known))
        tick()
    }

    func crash() {
        guard isRunning else { return }
        world.record(.crash, name)
        rollout = nil
        downloads = [:]
        process += 1
        world.after(world.duration(upTo: 60)) { [unowned self] in self.start() }
    }

    /// Stores a record. A status replaces only an older one, as in a replicated register.
    func receive(_ record: RolloutRecord, serial: Int) {
        if case .status(let node, let lines) = record {
            guard serial > statuses[node]?.serial ?? 0 else { return }
            statuses[node] = (serial, lines)
        } else {
            records.append(record)
        }
        submit(.records([record]))
    }

    /// Runs an action later, if this process is still alive then.
    private func after(_ delay: Duration, _ action: @escaping (RolloutServer) -> Void) {
        let process = process
        world.after(delay) { [unowned self] in
            if self.process == process, self.isRunning { action(self) }
        }
    }

    private func tick() {
        guard isRunning else { return }
        let peers = world.servers.filter {
            $0 !== self && $0.isRunning && $0.member.site == member.site
        }
        submit(.tick(sitePeers: peers.map(\.member.node), fleet: world.servers.map(\.member)))
        if isRunning { after(.seconds(4)) { $0.tick() } }
    }

    private func submit(_ input: RolloutInput) {
        let time = RolloutTime(
            monotonic: world.now, local: SimulatedPublisher.localTime(minute: minute))
        var inputs = [input]
        while !inputs.isEmpty, let effects = rollout?.step(inputs.removeFirst(), at: time) {
            for effect in effects {
                if world.injectsFault(percent: 2) { return crash() }
                if let result = perform(effect) { inputs.append(result) }
                let served: Int? = disk.activeManifest.map { SimulatedPublisher.files(of: $0) }
                let stored = storedFiles
                world.checker.checkDisk(name, servedFiles: served, stored: stored)
            }
        }
    }

    private func perform(_ effect: RolloutEffect) -> RolloutInput? {
        switch effect {
        case .download(let release, _): download(release)
        case .cancelDownload(let manifest):
            world.record(.downloadCancelled, name)
            downloads[manifest] = nil
        case .mark(_, let marker, let number): disk.markers[marker] = number
        case .activate(let release): return activate(release)
        case .deactivate: preconditionFailure("no scenario changes a server's groups")
        case .probe(_, let number, let run): probe(number, run: run)
        case .prune(_, let retention):
            if !disk.manifests.isSubset(of: retention.manifests) { world.record(.prune, name) }
            disk.manifests.formIntersection(retention.manifests)
            downloads = downloads.filter { retention.manifests.contains($0.key) }
        case .report(let lines): report(lines)
        case .decide(let decision):
            if !world.injectsFault(percent: 10) { world.decide(decision, by: self) }
        case .offer, .notice: break
        }
        return nil
    }

    private func download(_ release: Release) {
        let (channel, manifest) = (release.channel, release.manifest)
        let serial = world.nextSerial()
        downloads[manifest] = serial
        let delay = max(.zero, partitionedUntil.since(world.now)) + world.duration(upTo: 30)
        after(delay) { server in
            guard server.downloads[manifest] == serial else { return }
            server.downloads[manifest] = nil
            if server.world.injectsFault(percent: 10) {
                server.world.record(.downloadFailed, server.name)
                server.submit(.downloadFailed(channel: channel, manifest: manifest, reason: "full"))
            } else {
                server.disk.manifests.insert(manifest)
                server.submit(.stored(channel: channel, manifest: manifest))
            }
        }
    }

    private func activate(_ release: Release) -> RolloutInput {
        guard !world.injectsFault(percent: 5) else {
            world.record(.activationFailed, name)
            return .activated(channel: release.channel, error: "I/O error")
        }
        let isRevert = disk.active.map { release.number < $0 } ?? false
        let isScheduled = !release.activateAt.isEmpty
        world.record(
            isRevert ? .revert : isScheduled ? .scheduledActivation : .activation,
            "\(name) \(release.number)")
        (disk.active, disk.activeManifest) = (release.number, release.manifest)
        let (minute, seconds) = (minute, world.seconds)
        world.checker.served(name, Int(release.number.version), minute: minute, at: seconds)
        return .activated(channel: release.channel, error: nil)
    }

    private func probe(_ number: ReleaseNumber, run: UInt64) {
        let files = disk.activeManifest.map { SimulatedPublisher.files(of: $0) } ?? 0
        let fails = world.isBroken(files, at: member.site) || world.injectsFault(percent: 30)
        let outcome: ProbeOutcome =
            world.injectsFault(percent: 4) ? .notRun : fails ? .failed : .passed
        after(world.duration(upTo: 8)) { server in
            let seconds = server.world.seconds
            if outcome == .notRun {
                server.world.record(.probeNotRun, server.name)
            } else {
                server.world.checker.probed(
                    server.name, Int(number.version), passed: outcome == .passed, at: seconds)
            }
            server.submit(.probed(channel: SimulatedPublisher.channel, run: run, outcome))
        }
    }

    private func report(_ lines: [ChannelProgress]) {
        guard !world.injectsFault(percent: 5) else {
            return after(.zero) { $0.submit(.reportFailed) }
        }
        for line in lines {
            let active: Int? = line.active.map { Int($0.version) }
            world.checker.reported(name, active: active, isHealthy: line.phase == .active)
        }
        // A status reaches its own site and the centre.
        let readers = world.servers.filter {
            $0.member.site == member.site || $0.member.isCoordinator
        }
        world.send(.status(member.node, lines), from: self, to: readers)
    }
}
