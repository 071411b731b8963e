// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshTrust

/// Passes each action of a scenario to the component that performs it.
struct ActionRunner {
    let scheduler: Scheduler
    let log: RunLog
    let fleet: Fleet
    let network: SimulatedNetwork
    let servers: Servers
    let history: History
    let workload: Workload
    let oneShotWriters: OneShotWriters
    let meshOperator: MeshOperator
    let trustOperator: TrustOperator
    let processes: ProcessFaults
    let machines: MachineFaults
    let disks: DiskFaults
    let adversary: Adversary
    let courier: Courier

    func perform(_ action: Scenario.Action) {
        log.debug("\(action)")
        recordImpairment(by: action)
        history.incidents.record(action)
        switch action {
        case .write(let name, let namespace, let count):
            send(count, to: name) { workload.write(to: namespace, at: $0) }
        case .delay(let name, let namespace, let count):
            send(count, to: name) { workload.clients.writeDelayed(to: namespace, at: $0) }
        case .retry(let name, let count): send(count, to: name, workload.clients.retry)
        case .rush(let name, let count):
            send(count, to: name, workload.counters.incrementBusyCounter)
        case .supply(let site, let amount):
            workload.counters.add(Int64(amount), toStockOf: site, at: fleet.centre)
        case .sell(let name, let count):
            send(count, to: name) { workload.counters.add(-1, toStockOf: $0.site, at: $0) }
        case .ack(let choice): workload.levels.choice = choice
        case .request(let name, let request): on(name) { workload.clients.send(request, to: $0) }
        case .fill(let name, let namespace, let count): fill(namespace, count: count, at: name)
        case .failOver(let name): on(name, workload.clients.failOver)
        case .visitors(let name, let count): on(name) { oneShotWriters.write(count: count, at: $0) }

        case .wan, .cutLine, .shareLAN, .oneWay, .cable, .block, .loss, .bandwidth:
            changeNetwork(action)

        case .start(let name): on(name) { servers.start($0) }
        case .stop(let name): on(name, servers.stop)
        case .shutDown(let name): on(name, servers.shutDown)
        case .kill(let name): on(name, servers.kill)
        case .pause(let name): on(name, servers.pause)
        case .resume(let name): on(name, servers.resume)
        case .reboot(let name): on(name, processes.reboot)
        case .power(let name, let writes): on(name) { processes.cutPower($0, afterWrites: writes) }
        case .clock(let name, let step): on(name) { processes.jumpClock(of: $0, by: step) }
        case .sleep(let name, let years): on(name) { processes.sleep($0, years: years) }

        case .wipe(let name): on(name, machines.wipe)
        case .image(let name): on(name, machines.takeImage)
        case .restore(let name): on(name, machines.restoreImage)
        case .copyBack(let name): on(name, machines.restoreFiles)
        case .snapshot(let name): on(name, machines.takeSnapshot)
        case .revert(let name): on(name) { machines.restoreSnapshot(of: $0, withClock: false) }
        case .rewind(let name): on(name) { machines.restoreSnapshot(of: $0, withClock: true) }
        case .copy(let name): on(name, machines.clone)
        case .retire(let name): on(name, machines.retireClone)
        case .rename(let name): on(name, machines.rename)
        case .replace(let name): on(name, machines.replace)
        case .leave(let name):
            on(name) { node in servers.whenDiskResponds(at: node) { machines.beginLeaving(node) } }

        case .disk(let name, let fault): on(name) { $0.disk.set(fault) }
        case .rot(let name, let target): on(name) { disks.corrupt(target, of: $0) }
        case .scrub(let name): on(name, scrub)

        case .lie(let name, let lie): on(name) { adversary.inject(lie, from: $0) }
        case .define, .revoke, .release, .secret, .rotate, .seed, .join, .approve, .encrypt,
            .export, .import:
            administer(action)

        case .expect(let name, let expectation): on(name) { check(expectation, at: $0) }
        case .mix(let duration): mix(until: scheduler.now.advanced(by: duration))
        }
    }

    private func changeNetwork(_ action: Scenario.Action) {
        switch action {
        case .wan(let site, isCut: true): network.conditions.partitionedSites.insert(site)
        case .wan(let site, isCut: false): network.reconnect(site: site)
        case .cutLine(let site): network.conditions.cutLines.insert(site)
        case .shareLAN: network.sitesShareLAN = true
        case .oneWay(let site, isOutward: true): network.conditions.outboundBlocked.insert(site)
        case .oneWay(let site, isOutward: false): network.conditions.inboundBlocked.insert(site)
        case .cable(let name, isOut: true): on(name, network.unplug)
        case .cable(let name, isOut: false): on(name, network.plugIn)
        case .block(let first, let second, let isBlocked): block(first, from: second, isBlocked)
        case .loss(let probability): network.conditions.loss = probability
        case .bandwidth(let kilobits): network.conditions.bytesPerSecond = kilobits * 125
        default: log.fail("\(action) does not change the network")
        }
    }

    private func administer(_ action: Scenario.Action) {
        switch action {
        case .define(let name, let namespace, let variant):
            on(name) {
                meshOperator.define(namespace, as: ClientModel.definitions[variant], at: $0)
            }
        case .revoke(let name, let witness):
            on(name) { node in on(witness) { meshOperator.revoke(node, through: $0) } }
        case .release(let name, let other):
            on(name) { node in on(other) { meshOperator.releaseRights(of: node, through: $0) } }
        case .secret(let name): on(name, trustOperator.changeSecret)
        case .rotate(let name, let excluded): on(name) { rotateKey(at: $0, excluding: excluded) }
        case .seed(let seed, let name):
            on(name) { node in on(seed) { trustOperator.setSeed(to: $0, at: node) } }
        case .join(let site): trustOperator.join(site: site)
        case .approve(let waiting, let name):
            on(name) { node in on(waiting) { trustOperator.approve($0, at: node) } }
        case .encrypt(let name): on(name, trustOperator.encrypt)
        case .export(let name, let site, let file, let isNewServer):
            on(name) { courier.export(file, from: $0, to: site, isNewServer: isNewServer) }
        case .import(let name, let file, let damage):
            on(name) { courier.load(file, at: $0, damage: damage) }
        default: log.fail("\(action) is not an operator action")
        }
    }

    /// Ends every fault, retires the clones and starts every other server that is down.
    func healEverything() {
        log.debug("healing everything")
        network.reset()
        for node in fleet.nodes { machines.retireClone(node) }
        for node in fleet.nodes where !node.isClone && !node.isRetired {
            node.disk.failAfter(writes: nil)
            node.disk.set(nil)
            if node.isPaused { servers.resume(node) }
            servers.start(node)
            // A real server's periodic scrub finds the corruption that no read has found.
            if node.isCorrupt { scrub(node) }
            if history.hasLostData(node) { log.mark(.refilled) }
        }
        meshOperator.importRevocationsAgain()
        network.deliverHeldSegments()
    }

    private func block(_ first: String, from second: String, _ isBlocked: Bool) {
        on(first) { node in on(second) { network.setBlocked(isBlocked, between: node, and: $0) } }
    }

    private func fill(_ namespace: String, count: Int, at name: String) {
        send(count, to: name) { node in
            let key: String = "\(node.index)/\(scheduler.draw())"
            workload.clients.send(.put(namespace: namespace, keys: [key]), to: node)
        }
    }

    private func rotateKey(at node: SimulatedNode, excluding name: String?) {
        guard let name else { return trustOperator.rotateKey(at: node, excluding: nil) }
        on(name) { trustOperator.rotateKey(at: node, excluding: $0) }
    }

    private func check(_ expectation: Expectation, at node: SimulatedNode) {
        let secret: MeshSecret = trustOperator.trust.secrets.newest
        do { try expectation.check(node, in: fleet, secret: secret, at: scheduler.now) } catch {
            log.fail("\(error)")
        }
    }

    private func scrub(_ node: SimulatedNode) {
        servers.whenDiskResponds(at: node) { disks.scrub(node) }
    }

    private func mix(until end: Instant) {
        let faults = RandomFaults(
            scheduler: scheduler, fleet: fleet, network: network, machines: machines, end: end,
            perform: perform)
        faults.degradeNetwork()
        workload.runRandomly(until: end)
        faults.start()
    }

    /// Tells the oracle of faults after which a site need not reconcile retries.
    private func recordImpairment(by action: Scenario.Action) {
        switch action {
        case .clock(let name, _), .sleep(let name, _), .lie(let name, _), .copy(let name),
            .rot(let name, _):
            on(name) { history.oracle.markImpaired($0.index) }
        default: break
        }
    }

    private func on(_ name: String, _ body: (SimulatedNode) -> Void) {
        guard let node = fleet.node(named: name) else {
            return log.fail("the scenario names '\(name)', which does not exist")
        }
        body(node)
    }

    /// Sends requests 20 ms apart.
    private func send(_ count: Int, to name: String, _ request: @escaping (SimulatedNode) -> Void) {
        on(name) { node in
            for index in 0..<count {
                scheduler.schedule(after: .milliseconds(20 * index)) { request(node) }
            }
        }
    }
}
