// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import MeshStore
internal import MeshTrust

/// Publishes real files to a small fleet over slow links in virtual time, under `TransferChecker`.
///
/// A run has three rounds: corrections during a large download, random releases under faults, and
/// the same while a site is absent. After each, every server must reach the newest releases.
package final class TransferSimulation {
    /// What a run can exercise. A supersession is a publication while a site's link is busy.
    package enum Event: String, CaseIterable, Sendable {
        case release, supersession, restart, outage, gatewayChange, fullDisk, absence
    }

    package struct Report: Sendable {
        package var violation: String?
        package var counts: [Event: Int] = [:]
        /// One line for each event. The same seed gives the same lines.
        package var trace: [String] = []
        /// The bytes that crossed the WAN, and the new bytes that were published, over all sites.
        package var wanBytes: Int = 0
        package var newBytes: Int = 0
    }

    final class Site {
        let name: String
        let bytesPerSecond: Int
        /// The first server that is running is the gateway.
        var servers: [TransferServer] = []
        var isCutOff: Bool = false
        /// A site has one fault at a time, so its gateway can reach all that it has downloaded.
        var nextFault: Instant = Instant(nanoseconds: 0)

        init(name: String, bytesPerSecond: Int) {
            self.name = name
            self.bytesPerSecond = bytesPerSecond
        }
    }

    final class Link {
        let number: UInt64
        let ends: [TransferServer]
        /// The site that it connects to the centre; nil within a site.
        let site: Site?
        /// When each end will have sent all that it has queued.
        var busyUntil: [Instant] = [Instant(nanoseconds: 0), Instant(nanoseconds: 0)]

        init(number: UInt64, ends: [TransferServer], site: Site?) {
            self.number = number
            self.ends = ends
            self.site = site
        }
    }

    let scheduler: Scheduler
    var checker: TransferChecker = TransferChecker()
    /// The first is the centre.
    private(set) var servers: [TransferServer] = []
    private let trust: SimulatedTrust
    private var sites: [Site] = []
    private var links: [Link] = []
    private var linkCount: UInt64 = 0
    private var report: Report = Report()

    package init(seed: UInt64) {
        scheduler = Scheduler(seed: seed)
        trust = SimulatedTrust(seed: seed)
    }

    /// Runs to the end or to the first violation, in a temporary directory that it then removes.
    package func run() throws -> Report {
        let manager: FileManager = FileManager.default
        let hasTmpfs: Bool = manager.isWritableFile(atPath: "/dev/shm")
        let directory: String = "\(hasTmpfs ? "/dev/shm" : "/tmp")/meshsim-\(UUID().uuidString)"
        try manager.createDirectory(atPath: directory, withIntermediateDirectories: false)
        addServers(in: directory)
        let folders: [SourceFolder] = ["media", "menu", "prices"].map {
            SourceFolder(channel: $0, scheduler: scheduler)
        }
        runCorrections(of: folders[0])
        folders[0].replaceAssets()
        publish(folders[0])
        runFaults(publishing: folders)
        settle()
        record(.absence, sites[0].name)
        sites[0].isCutOff = true
        rewire()
        runFaults(publishing: folders)
        sites[0].isCutOff = false
        rewire()
        settle()
        for server in servers { server.stop() }
        rewire()
        scheduler.cancelAll()
        try manager.removeItem(atPath: directory)
        report.violation = checker.violation
        return report
    }

    private func addServers(in directory: String) {
        func add(_ name: String, site: String) -> TransferServer {
            let identity = trust.identity(name, site: site, isCentral: site == "hq", seeds: [])
            let server = TransferServer(
                identity.certificate, root: "\(directory)/\(name)", world: self)
            servers.append(server)
            server.start()
            return server
        }
        _ = add("centre", site: "hq")
        for number in 1...scheduler.draw(in: 2...3) {
            let site = Site(name: "s\(number)", bytesPerSecond: scheduler.draw(in: 32_000...64_000))
            for index in 1...scheduler.draw(in: 1...3) {
                site.servers.append(add("\(site.name)-\(index)", site: site.name))
            }
            sites.append(site)
        }
        rewire()
    }

    private func record(_ event: Event, _ detail: String) {
        report.counts[event, default: 0] += 1
        let seconds: Int64 = scheduler.now.nanoseconds / 1_000_000_000
        report.trace.append("\(seconds)s \(event.rawValue) \(detail), WAN \(report.wanBytes)")
    }

    // MARK: Rounds

    private func wait(seconds: ClosedRange<Int>) {
        let range: ClosedRange<Int> = (seconds.lowerBound * 1000)...(seconds.upperBound * 1000)
        let end: Instant = scheduler.now.advanced(by: .milliseconds(scheduler.draw(in: range)))
        scheduler.run(until: end) { checker.violation == nil }
    }

    private func runCorrections(of folder: SourceFolder) {
        folder.replaceAssets()
        publish(folder)
        for _ in 0..<6 {
            wait(seconds: 4...16)
            folder.correctPage()
            publish(folder)
        }
        settle()
    }

    private func runFaults(publishing folders: [SourceFolder]) {
        for _ in 0..<10 {
            wait(seconds: 1...5)
            if scheduler.flip(0.6) { injectFault(at: scheduler.pick(sites)) }
            wait(seconds: 1...5)
            guard servers[0].isRunning else { continue }
            let folder: SourceFolder = scheduler.pick(folders)
            folder.changeAtRandom()
            publish(folder)
        }
    }

    private func settle() {
        let deadline: Instant = scheduler.now.advanced(by: .seconds(600))
        while checker.violation == nil, scheduler.now < deadline,
            servers.contains(where: { !$0.isRunning || checker.staleChannel(in: $0.root) != nil })
        {
            wait(seconds: 2...2)
        }
        for server in servers {
            checker.inspect(server.root, of: server.name, rereads: true)
            guard let channel = checker.staleChannel(in: server.root) else { continue }
            checker.fail("\(server.name) never reached the newest release of \(channel)")
        }
        checker.endRound()
    }

    private func publish(_ folder: SourceFolder) {
        guard checker.violation == nil else { return }
        let (release, manifest, chunks) = folder.release(created: scheduler.clock.wallMilliseconds)
        let newBytes: Int = checker.published(folder.files, to: folder.channel)
        report.newBytes += newBytes * sites.count
        record(.release, "\(folder.channel) \(release.number) with \(newBytes) new bytes")
        for link in links where link.busyUntil[0] > scheduler.now {
            guard let site = link.site else { continue }
            record(.supersession, site.name)
            checker.interrupted(site.name)
        }
        servers[0].publish(SimulatedPublisher().signed(release), manifest: manifest, chunks: chunks)
    }

    private func injectFault(at site: Site) {
        guard site.nextFault <= scheduler.now, !site.isCutOff else { return }
        let length: Duration = .seconds(scheduler.draw(in: 2...30))
        site.nextFault = scheduler.now.advanced(by: length + .seconds(5))
        switch scheduler.draw(below: 4) {
        case 0:
            let server: TransferServer = scheduler.pick(site.servers + [servers[0]])
            guard server.isRunning else { return }
            record(.restart, server.name)
            server.stop()
            repair(after: length) { server.start() }
        case 1:
            record(.outage, site.name)
            site.isCutOff = true
            repair(after: length) { site.isCutOff = false }
        case 2 where site.servers.count > 1:
            record(.gatewayChange, site.name)
            site.servers.append(site.servers.removeFirst())
        default:
            let server: TransferServer = scheduler.pick(site.servers)
            record(.fullDisk, server.name)
            checker.interrupted(site.name)
            server.isDiskFull = true
            repair(after: length) { server.isDiskFull = false }
            // A server retries a refused release after a minute.
            site.nextFault = site.nextFault.advanced(by: .seconds(60))
        }
        rewire()
    }

    private func repair(after delay: Duration, _ action: @escaping () -> Void) {
        scheduler.schedule(after: delay) { [unowned self] in
            action()
            self.rewire()
        }
    }

    // MARK: Links

    /// Links the running servers of each site with each other, and its gateway with the centre.
    private func rewire() {
        var wanted: [(ends: [TransferServer], site: Site?)] = []
        for site in sites {
            let running: [TransferServer] = site.servers.filter(\.isRunning)
            if let gateway = running.first, servers[0].isRunning, !site.isCutOff {
                wanted.append(([servers[0], gateway], site))
            }
            for one in running {
                for other in running where one.name < other.name {
                    wanted.append(([one, other], nil))
                }
            }
        }
        for link in links {
            let index: Int? = wanted.firstIndex { $0.ends.map(\.name) == link.ends.map(\.name) }
            if let index { wanted.remove(at: index) } else { close(link) }
        }
        for (ends, site) in wanted {
            linkCount += 1
            let link = Link(number: linkCount, ends: ends, site: site)
            links.append(link)
            for (end, peer) in zip(ends, ends.reversed()) {
                end.links[link.number] = link
                end.perform {
                    $0.exchange.linkUp(link.number, peer.certificate, isLAN: site == nil)
                }
            }
        }
    }

    private func close(_ link: Link) {
        links.removeAll { $0 === link }
        if let site = link.site { checker.interrupted(site.name) }
        for end in link.ends {
            end.links[link.number] = nil
            end.perform { $0.exchange.linkDown(link.number, now: $0.now) }
        }
    }

    /// Delivers messages in order. One that a closing link loses still counts as sent.
    func send(_ message: [UInt8], on link: Link, from sender: TransferServer) {
        if let site = link.site {
            checker.count(message.count, for: site.name)
            report.wanBytes += message.count
        }
        let side: Int = link.ends[0] === sender ? 0 : 1
        let rate: Int = link.site?.bytesPerSecond ?? 10_000_000
        let start: Instant = max(link.busyUntil[side], scheduler.now)
        link.busyUntil[side] = start.advanced(by: .microseconds(message.count * 1_000_000 / rate))
        let latency: Duration = .milliseconds(link.site == nil ? 1 : 60)
        let receiver: TransferServer = link.ends[1 - side]
        scheduler.schedule(at: link.busyUntil[side].advanced(by: latency)) {
            guard receiver.links[link.number] != nil else { return }
            receiver.perform { worker in
                var store: DiskContentStore = worker.contentStore
                let now: Instant = worker.now
                worker.exchange.progressed(link.number, now: now)
                worker.exchange.receive(message, from: link.number, &store, now: now)
            }
        }
    }
}
