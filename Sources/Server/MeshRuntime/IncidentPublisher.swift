// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Publishes the problems that this server detects as replicated incident records for the operator,
/// such as a cloned server, a forked log, or a bounded counter that fell below zero (its *floor*).
/// `IncidentLog.findings` holds the unpublished incidents and the counters that were seen negative.
final class IncidentPublisher: Sendable {
    private struct State {
        var clones: CloneWatch = CloneWatch()
        var cloneBeacons: UInt64 = 0
        var nextPassAt: Instant?
        var isRunning: Bool = false
        var negativeSince: [KeyName: Instant] = [:]
    }

    private static let interval: Duration = .seconds(2)
    /// A negative counter is reported only after this delay, as increments may still be in transit.
    private static let gracePeriod: Duration = .seconds(15)
    private static let operation: String = "record an incident"

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let log: IncidentLog
    private let state: Mutex<State> = Mutex(State())

    init(writer: StoreWriter) {
        self.writer = writer
        log = IncidentLog(writer.reader)
    }

    private var isStoreWritable: Bool {
        store.writeRefusal == nil && !store.statistics.isDiskFull.load(ordering: .relaxed)
    }

    func countCloneBeacon() { state.withLock { $0.cloneBeacons += 1 } }

    /// Returns whether there is new evidence of a running clone.
    func detectClone(of engine: Engine, now: Instant) -> Bool {
        // Membership counts the gossip that has this node's signature but is not from this process.
        let cloneGossip: UInt64 = engine.membership.counters[.superseded]
        let isCloned: Bool = state.withLock {
            $0.clones.seesClone(sightings: cloneGossip &+ $0.cloneBeacons, now: now)
        }
        guard isCloned else { return false }
        let incident = Incident(cloneOf: store.author.node, at: store.nowMs)
        log.changeFindings { $0.add(incident) }
        return true
    }

    /// Returns a blocking job that publishes the findings; nil if none is needed or can run yet.
    func nextPass(of engine: Engine, now: Instant) -> (@Sendable () -> Void)? {
        let unpublished: Findings = log.findings
        guard !unpublished.incidents.isEmpty || !unpublished.negativeCounters.isEmpty,
            !engine.isRevoked, isStoreWritable
        else { return nil }
        let lagging: Set<Scope> = Set(engine.missing.keys)
        let rights: RightsDirectory = store.rights.directory
        let overdue: Set<KeyName>? = state.withLock { state in
            guard !state.isRunning, (state.nextPassAt ?? now) <= now else { return nil }
            state.isRunning = true
            state.nextPassAt = now.advanced(by: Self.interval)
            return unpublished.negativeCounters.filter { counter in
                let since: Instant = state.negativeSince[counter] ?? now
                let isOverdue: Bool =
                    now.since(since) >= Self.gracePeriod && !lagging.contains(counter.scope)
                    && !rights.isCatchingUp(on: counter.scope)
                state.negativeSince[counter] = isOverdue ? nil : since
                return isOverdue
            }
        }
        guard let overdue else { return nil }
        return { [self] in
            log.changeFindings { $0.negativeCounters.subtract(overdue) }
            for counter in overdue.sorted(by: { ($0.scope, $0.key) < ($1.scope, $1.key) }) {
                store.attempt(Self.operation) { try checkFloor(of: counter) }
            }
            for incident in log.findings.sorted {
                store.attempt(Self.operation) { try publish(incident) }
            }
            state.withLock { $0.isRunning = false }
        }
    }

    /// Reports the servers that took a counter below its floor. It checks only this site's servers,
    /// because the increments that covered another site's decrements may not have arrived yet.
    private func checkFloor(of counter: KeyName) throws {
        let live: [RecordVersion] = try store.read { try $0.versions(of: counter).map(\.version) }
        for dot in FloorBreach.overdrawnCells(among: live)
        where try log.ticket(of: dot.author.node)?.site == store.site {
            var incident = Incident(.floorBreached, of: dot.author.node)
            incident.add(counter.key, in: counter.scope, at: dot)
            incident.detectedAt = store.nowMs
            log.changeFindings { $0.add(incident) }
        }
    }

    private func publish(_ incident: Incident) throws {
        let serverSite: String = try log.ticket(of: incident.server)?.site ?? store.site
        var report: Incident = incident
        report.reporters = [store.author.node]
        // An incident is normally filed at `serverSite`. If this server may not write to that site,
        // the incident is dropped. A forked log is still reported, because the conflicting commits
        // replicate to `serverSite`. Discarded records may be known only to this server, so a
        // `.discarded` incident is filed at this server's own site instead.
        guard log.isWritable(serverSite) || incident.kind == .discarded,
            let request = try log.request(
                changing: incident, at: log.isWritable(serverSite) ? serverSite : store.site,
                report.updating)
        else { return removeFromPending(incident) }
        writer.write(request) { [self] result in
            switch result {
            case .success: removeFromPending(incident)
            // Another write changed the record first. The next pass merges with that version.
            case .failure(.refused(.preconditionFailed)), .failure(.refused(.exists)): break
            case .failure: store.report(result, of: Self.operation)
            }
        }
    }

    private func removeFromPending(_ incident: Incident) {
        log.changeFindings {
            if $0.incidents[incident.key] == incident { $0.incidents[incident.key] = nil }
        }
    }
}
