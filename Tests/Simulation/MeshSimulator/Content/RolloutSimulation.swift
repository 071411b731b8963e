// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore

/// Runs `ContentRollout` on a small fleet in virtual time, under `RolloutChecker`.
///
/// For twenty minutes releases are published, scheduled, staged and rolled back, while servers
/// join, crash between any two effects, lose their links and see I/O and probes fail. Records
/// arrive late and out of order. Then the faults end, and every server must settle.
package final class RolloutSimulation {
    /// What a run can exercise.
    package enum Event: String, CaseIterable, Sendable {
        case publication, rollback, activation, scheduledActivation, revert, stageOpened, halt
        case join, crash, partition, downloadFailed, downloadCancelled, activationFailed
        case probeNotRun, prune
    }

    package struct Report: Sendable {
        package let violation: String?
        package let counts: [Event: Int]
        /// One line for each event. The same seed gives the same lines.
        package let trace: [String]
    }

    private static let faultSeconds = 1200.0
    private static let end = Instant(nanoseconds: 0).advanced(by: .seconds(2400))

    private(set) var now = Instant(nanoseconds: 0)
    private(set) var servers: [RolloutServer] = []
    var checker = RolloutChecker()
    private var random: SeededGenerator
    private var queue = EventQueue()
    private var publisher = SimulatedPublisher()
    /// The records that every server receives, including one that joins later.
    private var log: [RolloutRecord] = []
    /// The sites whose probe rejects a set of files.
    private var broken: [Int: Set<String>] = [:]
    private var serial = 0
    private var counts: [Event: Int] = [:]
    private var trace: [String] = []

    package init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    /// Runs to the end, or to the first violation.
    package func run() -> Report {
        for site in ["hq", "hq", "s1", "s1", "s2"] { join(site) }
        after(.zero) { [unowned self] in self.performRandomAction() }
        while checker.violation == nil, let event = queue.next(by: Self.end) {
            now = event.at
            event.action()
        }
        for server in servers {
            let (minute, stored) = (server.minute, server.storedFiles)
            checker.checkSettled(server.name, minute: minute, stored: stored)
        }
        checker.checkStages(minute: minute)
        return Report(violation: checker.violation, counts: counts, trace: trace)
    }

    // MARK: Time and randomness

    var seconds: Double { Double(now.nanoseconds) / 1e9 }
    var minute: Int { 1 + Int(seconds) / 60 }

    func after(_ delay: Duration, _ action: @escaping () -> Void) {
        queue.add(at: now.advanced(by: delay), action)
    }

    func duration(upTo seconds: UInt64) -> Duration {
        .milliseconds(random.next() % (seconds * 1000))
    }

    /// Whether to inject a fault now. Never true once the faults have ended.
    func injectsFault(percent: UInt64) -> Bool {
        seconds < Self.faultSeconds && random.next() % 100 < percent
    }

    func nextSerial() -> Int {
        serial += 1
        return serial
    }

    func record(_ event: Event, _ detail: String) {
        counts[event, default: 0] += 1
        trace.append("\(Int(seconds))s \(event.rawValue) \(detail)")
    }

    func isBroken(_ files: Int, at site: String) -> Bool { broken[files]?.contains(site) == true }

    // MARK: Operators and faults

    private func performRandomAction() {
        guard seconds < Self.faultSeconds else { return }
        let server = servers[Int(random.next() % UInt64(servers.count))]
        switch random.next() % 10 {
        case 0...3: publish()
        case 4:
            guard let latest = server.latestRelease,
                let rollback = SimulatedPublisher.rollback(of: latest)
            else { break }
            record(.rollback, "\(rollback.signed.release.number) at \(server.name)")
            release(rollback, at: server)
        case 5, 6: server.crash()
        case 7, 8:
            server.partitionedUntil = now.advanced(by: duration(upTo: 240))
            record(.partition, server.name)
        default:
            let sites = SimulatedPublisher.sites
            if servers.count < 8 { join(sites[Int(random.next() % UInt64(sites.count))]) }
        }
        after(duration(upTo: 90)) { [unowned self] in self.performRandomAction() }
    }

    private func publish() {
        let minute = minute
        let published = publisher.next(minute: minute, random: &random)
        if random.next() % 3 == 0 {
            let sites = SimulatedPublisher.sites.filter { _ in random.next() % 3 > 0 }
            broken[published.description.files] = Set(sites)
        }
        let new = published.signed.release
        record(.publication, "\(new.number) \(new.activateAt) \(new.stages)")
        release(published, at: servers[0])
    }

    private func release(_ published: SimulatedPublisher.Published, at server: RolloutServer) {
        let version = Int(published.signed.release.number.version)
        checker.published(version, published.description, at: seconds)
        replicate(.release(published.signed), from: server)
    }

    private func join(_ site: String) {
        let name = "\(site)-\(servers.count + 1)"
        let member = RolloutMember(
            node: NodeID(SimulatedPublisher.bytes(servers.count)), site: site, groups: [],
            isCoordinator: site == "hq")
        let settings = RolloutSettings(
            keep: 2 + Int(random.next() % 2), peerTimeout: .seconds(30),
            hasProbe: random.next() % 4 > 0)
        let timeZone = SimulatedPublisher.sites.firstIndex(of: site) ?? 0
        let server = RolloutServer(
            name, member, settings: settings, timeZone: timeZone, world: self)
        servers.append(server)
        checker.joined(name, site: site, hasProbe: settings.hasProbe)
        record(.join, name)
        for record in log { send(record, from: servers[0], to: [server]) }
        // The centre lists a new server before that server starts.
        after(.seconds(10)) { [unowned server] in server.start() }
    }

    // MARK: Replication

    func decide(_ decision: StageDecision, by server: RolloutServer) {
        let (version, seconds) = (Int(decision.release.version), seconds)
        record(decision.stage == nil ? .halt : .stageOpened, decision.key)
        if let stage = decision.stage {
            checker.stageOpened(stage, of: version, at: seconds)
        } else {
            checker.rolloutHalted(version)
        }
        replicate(.decision(decision), from: server)
    }

    private func replicate(_ record: RolloutRecord, from author: RolloutServer) {
        log.append(record)
        send(record, from: author, to: servers)
    }

    func send(_ record: RolloutRecord, from author: RolloutServer, to readers: [RolloutServer]) {
        let serial = nextSerial()
        for reader in readers {
            var delay = Duration.zero
            if reader !== author {
                let healed = max(author.partitionedUntil, reader.partitionedUntil, now)
                delay = healed.since(now) + duration(upTo: injectsFault(percent: 10) ? 120 : 2)
            }
            after(delay) { [unowned reader] in reader.receive(record, serial: serial) }
        }
    }
}
