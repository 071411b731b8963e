// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// The one task that owns the engine. It steps it, and responds to queries about its state.
struct EngineLoop {
    let handle: EngineHandle
    let host: ServerHost
    let own: Certificate
    let content: ContentLane
    let partitions: PartitionService
    let counters: NodeCounters
    let clock: NodeClock

    /// Runs until the handle is closed.
    func run(_ driver: consuming EngineDriver) async {
        for await item in handle.items {
            switch item {
            case .input where Task.isCancelled:
                // Nothing that is still queued was acknowledged, so peers will send it again.
                break
            case .input(let input):
                if case .message(let link, let bytes) = input {
                    host.network.links.dequeued(bytes.count, from: link)
                }
                driver.step(input, on: host)
            case .publishMembership: publishMembership(driver.engine)
            case .neighbours(let reply): reply.resume(returning: neighbours(driver.engine))
            case .purgeEvidence(let reply):
                reply.resume(returning: driver.engine.purgeEvidence(now: clock.now))
            case .snapshot(let reply): reply.resume(returning: snapshot(driver.engine))
            }
        }
        driver.stop()
    }

    private func publishMembership(_ engine: Engine) {
        let roll = engine.membership.roll
        let owned = partitions.update(engine.partitions, gateway: engine.membership.gateway)
        if let reading = engine.clockReading(now: clock.now) { content.setClock(reading) }
        content.tick(roll.neighbours, gone: roll.gone, owned: owned)
        handle.post(.downloading(content.downloads))
    }

    private func neighbours(_ engine: Engine) -> Neighbours {
        let linked = Set(engine.peers.map(\.certificate.node))
        let site: [Member] = engine.membership.members.filter { $0.site == own.ticket.site }
        return Neighbours(
            linked: linked.intersection(site.map(\.node)),
            alive: Set(site.filter { $0.state == .alive }.map(\.node)))
    }

    private func snapshot(_ engine: Engine) -> NodeSnapshot {
        let now: Instant = clock.now
        var counts: [String: UInt64] = counters.named
        counts.merge(host.network.counters) { $1 }
        for more in [engine.counters.named, engine.membership.counters.named, content.counters] {
            counts.merge(more, uniquingKeysWith: +)
        }
        return NodeSnapshot(
            at: now, peers: engine.peers, overdue: engine.overdue(at: now),
            members: engine.membership.byNode, exchanges: engine.allExchanges,
            reports: engine.reports, clockError: engine.clockError,
            clock: engine.clockReading(now: now), hasTwin: engine.hasTwin(now),
            addresses: engine.addresses, gateway: engine.membership.gateway,
            successor: engine.successor(of: own), doubles: engine.doubles,
            waiting: engine.waitingBoxes(now), locked: engine.lockedServers(now),
            keepers: engine.keepers, counters: counts, discovery: host.network.discoveryLog,
            centre: engine.centreReach(now: now), unsent: engine.unsent(now: now),
            missing: engine.missing)
    }
}
