// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Injects random faults of every kind until `end`.
///
/// Most run as scenario actions, so that verbose output lists them.
struct RandomFaults {
    private static let lossRates: [Double] = [0, 0.02, 0.1, 0.3]
    private static let decadeSeconds: Int = 315_569_520

    let scheduler: Scheduler
    let fleet: Fleet
    let network: SimulatedNetwork
    let machines: MachineFaults
    let end: Instant
    let perform: (Scenario.Action) -> Void

    func degradeNetwork() {
        network.conditions.duplication = 0.02
        network.conditions.truncation = 0.01
        network.conditions.corruption = 0.0005
        network.conditions.loss = scheduler.pick(Self.lossRates)
    }

    func start() {
        varyBandwidth()
        if scheduler.flip(0.4) { shareLANAndCutLine() }
        // The delay keeps a disk from being lost in the same instant as the first write.
        scheduler.schedule(after: .milliseconds(100), injectRepeatedly)
        carryBundles()
    }

    /// Makes one site depend on a carrier, for long enough that other faults meet its tunnel.
    private func shareLANAndCutLine() {
        let site: String = scheduler.pick(fleet.nodes).site
        perform(.shareLAN)
        guard site != "centre" else { return }
        perform(.cutLine(site: site))
        // The timeout of the dead link would take up most of a run.
        for node in fleet.nodes where node.site == site {
            network.closeLinks(of: node, reason: "reset")
        }
        schedule(.wan(site: site, isCut: false), after: scheduler.jittered(.seconds(35), by: 0.5))
    }

    /// Links between sites are slow for about a third of the time.
    private func varyBandwidth() {
        guard scheduler.now < end else { return }
        network.conditions.bytesPerSecond = nil
        if scheduler.flip(0.33) { perform(.bandwidth(scheduler.pick([32, 64, 256, 1024]))) }
        scheduler.schedule(after: scheduler.jittered(.seconds(12), by: 0.9), varyBandwidth)
    }

    /// A bundle arrives at once, late or never, and perhaps again, at any server of its site.
    private func carryBundles() {
        guard scheduler.now < end else { return }
        scheduler.schedule(after: scheduler.jittered(.seconds(3), by: 0.9), carryBundles)
        let writer: SimulatedNode = scheduler.pick(fleet.nodes)
        let site: String = scheduler.pick(fleet.nodes.filter { $0.site != writer.site }).site
        let file: String = "\(scheduler.draw())"
        perform(.export(writer.name, site: site, file: file, isNewServer: scheduler.flip(0.2)))
        for seconds in [0.05, 8] where scheduler.flip(0.7) {
            let delay: Duration = scheduler.jittered(.seconds(seconds), by: 0.9)
            let reader: SimulatedNode = scheduler.pick(fleet.nodes.filter { $0.site == site })
            let damage: BundleDamage? = scheduler.pick([nil, nil, nil, .truncated, .altered])
            if hasTime(for: delay + .seconds(1)) {
                schedule(.import(reader.name, file: file, damage), after: delay)
            }
        }
    }

    private func injectRepeatedly() {
        guard scheduler.now < end else { return }
        scheduler.schedule(after: scheduler.jittered(.seconds(5), by: 0.9), injectRepeatedly)
        inject(at: scheduler.pick(fleet.nodes), for: scheduler.jittered(.seconds(8), by: 0.9))
    }

    private func schedule(_ action: Scenario.Action, after delay: Duration) {
        scheduler.schedule(after: delay) { perform(action) }
    }

    private func inject(at node: SimulatedNode, for duration: Duration) {
        let name: String = node.name
        func later(_ action: Scenario.Action) { schedule(action, after: duration) }
        switch scheduler.draw(below: 36) {
        case 0, 1:
            perform(.wan(site: node.site, isCut: true))
            later(.wan(site: node.site, isCut: false))
        case 2:
            perform(.oneWay(site: node.site, isOutward: scheduler.flip(0.5)))
            later(.wan(site: node.site, isCut: false))
        case 3, 4:
            perform(.kill(name))
            later(.start(name))
        case 5:
            perform(.shutDown(name))
            scheduler.schedule(after: .seconds(6)) { later(.start(name)) }
        case 6, 7, 8:
            perform(.power(name, afterWrites: scheduler.draw(below: 40)))
            scheduler.schedule(after: .seconds(6)) { later(.start(name)) }
        case 9:
            perform(.pause(name))
            let namespace: String = scheduler.pick(["desk", "cards", "stock"])
            perform(.delay(node: name, namespace: namespace, count: 8))
            later(.resume(name))
        case 10:
            let sign: Int = scheduler.flip(0.5) ? 1 : -1
            perform(.clock(name, by: .seconds(sign * Self.decadeSeconds)))
        case 11:
            perform(.cable(name, isOut: true))
            if scheduler.flip(0.5), hasTime(for: .seconds(3)) {
                perform(.rush(node: name, count: 100))
            }
            later(.cable(name, isOut: false))
        case 12: perform(.image(name))
        case 13:
            let wipes: Bool = !machines.hasImage(of: node) || scheduler.flip(0.5)
            perform(wipes ? .wipe(name) : scheduler.pick([.restore(name), .copyBack(name)]))
            later(.start(name))
        case 14: perform(.sleep(name, years: 3))
        case 15: sometimesRevoke(node)
        case 16, 17:
            if !machines.hasSnapshot(of: node) || scheduler.flip(0.5) { perform(.snapshot(name)) }
            guard hasTime(for: duration) else { return }
            later(scheduler.flip(0.75) ? .revert(name) : .rewind(name))
        case 18: clone(node, for: duration)
        case 19, 20: impairDisk(of: name, for: duration)
        case 21, 22:
            if scheduler.flip(0.5) { perform(.rot(name, .superseded)) }
            for _ in 0..<4 { perform(.rot(name, .database)) }
            later(.scrub(name))
        case 23, 24, 25: lie(from: name)
        case 26: defineInConflict(for: duration)
        case 27: perform(.rename(name))
        case 28: if scheduler.flip(0.5) { perform(.replace(name)) }
        case 29: if scheduler.flip(0.5) { perform(.leave(name)) }
        case 30, 31: restartRepeatedly(name)
        case 32: perform(.rot(name, .file(scheduler.pick(SideFile.allCases))))
        case 33, 34:
            guard let other = fleet.neighbour(of: node) else { return }
            perform(.block(name, other.name, isBlocked: true))
            later(.block(name, other.name, isBlocked: false))
        default: network.conditions.loss = scheduler.pick(Self.lossRates)
        }
    }

    private func hasTime(for duration: Duration) -> Bool {
        scheduler.now.advanced(by: duration) < end
    }

    private func impairDisk(of name: String, for duration: Duration) {
        perform(.disk(name, scheduler.pick(DiskFault.allCases)))
        if scheduler.flip(0.5) { schedule(.power(name, afterWrites: 0), after: duration) }
        schedule(.disk(name, nil), after: duration + .seconds(1))
        schedule(.start(name), after: duration + .seconds(2))
    }

    /// Restarts a server eight times with writes in between, to build a long chain of writer
    /// generations.
    ///
    /// Each reboot starts a generation, which has logs of its own.
    private func restartRepeatedly(_ name: String) {
        let namespace: String = scheduler.pick(["notes", "notes", "cards", "stock"])
        for count in 0..<8 {
            scheduler.schedule(after: .milliseconds(1500 * count + 700)) {
                guard scheduler.now < end else { return }
                perform(.write(node: name, namespace: namespace, count: 3))
            }
            scheduler.schedule(after: .milliseconds(1500 * count)) {
                if scheduler.flip(0.7) { return perform(.reboot(name)) }
                perform(.stop(name))
                schedule(.start(name), after: .milliseconds(100))
            }
        }
    }

    /// Partitions the central servers, and has each define one namespace differently.
    private func defineInConflict(for duration: Duration) {
        let centres = fleet.nodes.filter { $0.site == "centre" && !$0.isClone && !$0.isRetired }
        for (index, centre) in centres.prefix(ClientModel.definitions.count).enumerated() {
            if index > 0 { network.unplug(centre) }
            perform(.define(centre.name, namespace: "club", way: index))
            scheduler.schedule(after: duration) { network.plugIn(centre) }
        }
    }

    /// Clones a machine, after a clean stop or as it runs, and lets both work for a while.
    private func clone(_ node: SimulatedNode, for duration: Duration) {
        guard !node.isClone, fleet.disks(of: node).count == 1 else { return }
        if scheduler.flip(0.5) { perform(.stop(node.name)) }
        perform(.copy(node.name))
        perform(.start(node.name))
        scheduler.schedule(after: duration) {
            for other in fleet.nodes where other.id == node.id { machines.retireClone(other) }
        }
    }

    private func lie(from name: String) {
        let lie: Lie = scheduler.pick(Lie.allCases)
        // Hundreds of siblings slow down every read of their key, so few runs have them.
        if lie == .crowd, scheduler.flip(0.8) { return }
        perform(.lie(name, lie))
    }

    /// Never revokes a central server. Without the only one the sites stay partitioned, and a
    /// namespace is lost with a central server that has not yet replicated its definition.
    private func sometimesRevoke(_ node: SimulatedNode) {
        let centre: SimulatedNode = fleet.centre
        guard scheduler.flip(0.3), node.site != "centre", centre.isUp, !centre.isPaused,
            !fleet.isRevoked(node)
        else { return }
        perform(.revoke(node.name, through: centre.name))
    }
}
