// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshLink
internal import MeshMembership
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import Synchronization

/// Steps the engine on the event loop of the links, and responds to queries about its state.
struct EngineLoop {
    let handle: EngineHandle
    let host: ServerHost
    let own: Certificate
    let revoked: RevokedSet
    let content: ContentQueue
    let shards: ShardService
    let counters: NodeCounters
    let clock: any NodeClock

    /// The state that only the event loop touches.
    private final class Session {
        let owner: EngineLoop
        var driver: EngineDriver
        var items: [EngineHandle.Item] = []

        init(_ owner: EngineLoop, driver: EngineDriver) {
            (self.owner, self.driver) = (owner, driver)
        }
    }

    /// Outgoing messages are flushed after this many inputs, so a long queue cannot delay a pong.
    private static let inputsPerFlush: Int = 128

    /// Must be called on `loop`.
    ///
    /// - Parameter stopped: called after the handle has been closed.
    func start(
        _ driver: EngineDriver, on loop: any EventLoop, stopped: @escaping @Sendable () -> Void
    ) {
        let bound = NIOLoopBound(Session(self, driver: driver), eventLoop: loop)
        let drain: @Sendable () -> Void = {
            let session: Session = bound.value
            if session.owner.drain(&session.items, with: &session.driver) { return }
            session.driver.stop()
            stopped()
        }
        handle.attach { loop.execute(drain) }
    }

    /// - Returns: false once the handle is closed.
    private func drain(_ items: inout [EngineHandle.Item], with driver: inout EngineDriver) -> Bool
    {
        let isOpen: Bool = handle.take(into: &items)
        for index in items.indices {
            perform(items[index], with: &driver)
            if (index + 1).isMultiple(of: Self.inputsPerFlush) { host.flush() }
        }
        host.flush()
        items.removeAll(keepingCapacity: items.count <= Self.inputsPerFlush)
        return isOpen
    }

    private func perform(_ item: EngineHandle.Item, with driver: inout EngineDriver) {
        switch item {
        case .input(let input):
            if case .message(let link, let bytes) = input {
                host.network.links.dequeued(bytes.count, from: link)
            }
            driver.step(input, on: host)
        case .publishMembership: publishMembership(driver.engine)
        case .neighbours(let reply): reply.resume(returning: neighbours(driver.engine))
        case .contacts(let scopes, let reply):
            reply.resume(returning: contacts(driver.engine, including: scopes))
        case .purgeConditions(let reply):
            reply.resume(returning: driver.engine.purgeConditions(now: clock.now))
        case .snapshot(let reply):
            // Callers use a snapshot to wait for the effects of their inputs.
            host.flush()
            reply.resume(returning: snapshot(driver.engine))
        }
    }

    private func publishMembership(_ engine: Engine) {
        let summary = engine.membership.summary
        handle.departed.withLock { $0 = summary.departed }
        let owned = shards.update(engine.partitions, gateway: engine.membership.gateway)
        if let reading = engine.clockReading(now: clock.now) { content.setClock(reading) }
        content.tick(summary.neighbours, gone: summary.departed, owned: owned) {
            reportedIssues(engine)
        }
        handle.post(.downloading(content.downloads))
    }

    /// The codes of each server's own issues, if it is up and its report is fresh.
    private func reportedIssues(_ engine: Engine) -> [NodeID: Set<String>] {
        func codes(_ issues: [ReportedIssue]) -> Set<String> {
            let relevant: [ReportedIssue] = issues.filter {
                $0.subject.isEmpty && StepVerdict.canBring(cause: $0.cause)
            }
            return Set(relevant.map(\.code))
        }
        let now: Instant = clock.now
        var issues: [NodeID: Set<String>] = [:]
        for (node, entry) in engine.reports.all
        where entry.isFresh(now: now) && engine.membership.member(node)?.state == .alive {
            issues[node] = codes(entry.report.content.issues)
        }
        issues[own.node] = codes(engine.reports.own?.report.content.issues ?? [])
        return issues
    }

    private func neighbours(_ engine: Engine) -> Neighbours {
        let site: [Member] = engine.membership.nodes(ofSite: own.ticket.site)
            .compactMap { engine.membership.member($0) }
        return Neighbours(
            linked: Set(site.filter(\.isLinked).map(\.node)),
            alive: Set(site.filter { $0.state == .alive }.map(\.node)),
            isOwnGateway: engine.membership.gateway == own.node)
    }

    private func contacts(_ engine: Engine, including scopes: [Scope]) -> [NodeID: SiteReach
        .Contact]
    {
        var contacts: [NodeID: SiteReach.Contact] = [:]
        for node in engine.membership.nodes(ofSite: own.ticket.site) where node != own.node {
            guard let member = engine.membership.member(node), !member.isFormer else { continue }
            var contact = SiteReach.Contact()
            contact.lastHeard = member.lastHeard
            contact.isAlive = member.state == .alive
            contact.isLinked = member.isLinked
            contact.canWrite = engine.reports.all[node]?.report.content.hasFailedDisk != true
            for scope in scopes { contact.included[scope] = engine.inclusions[scope][node]?.since }
            contacts[node] = contact
        }
        return contacts
    }

    private func snapshot(_ engine: Engine) -> NodeSnapshot {
        let now: Instant = clock.now
        var counts: [String: UInt64] = counters.named
        counts.merge(host.network.counters) { $1 }
        for more in [engine.counters.named, engine.membership.counters.byName, content.counters] {
            counts.merge(more, uniquingKeysWith: +)
        }
        // The centre may have discarded the confirmed writes of a server that it has expelled.
        let unsent = revoked.contains(own) ? nil : engine.unsent(now: now)
        return NodeSnapshot(
            at: now, peers: engine.peers, overdue: engine.overdue(at: now),
            members: engine.membership.byNode, syncStates: engine.syncStates,
            syncHistories: engine.syncHistories, mutualProgress: engine.mutualProgress,
            isLargeSite: engine.membership.isLargeSite,
            reports: engine.reports, clockError: engine.clockError,
            clock: engine.clockReading(now: now), hasDuplicate: engine.hasClone(now),
            addresses: engine.addresses, gateway: engine.membership.gateway,
            successor: engine.successor(of: own), reusedTickets: engine.reusedTickets,
            unapproved: engine.approvals.waiting(now), locked: engine.lockedServers(now),
            keyHolders: engine.keyHolders, counters: counts, discovery: host.network.discoveryLog,
            centre: engine.centreReach(now: now), unsent: unsent,
            missing: engine.missing, carriedSites: engine.carriedSites)
    }
}
