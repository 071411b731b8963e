// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshStore

/// Waits, after all faults have ended, until the members have equal digests, see each other and
/// have ended their fills.
struct Convergence {
    /// The length of an anti-entropy round.
    static var round: Duration { EngineTuning().syncInterval }

    let scheduler: Scheduler
    let log: RunLog
    let fleet: Fleet
    let servers: Servers
    let meshOperator: MeshOperator

    /// Returns how long convergence took, or nil if the run has failed meanwhile.
    ///
    /// - Throws: `RunFailure` after four times the expected 2⌈log₂N⌉ + 4 rounds.
    func wait() throws -> Duration? {
        let (start, round) = (scheduler.now, Self.round)
        var doublings: Int = 0
        while 1 << doublings < fleet.members.count { doublings += 1 }
        let roundsMax: Int = 4 * (2 * doublings + 4)
        let deadline: Instant = start.advanced(by: round * roundsMax)
        var firstAgreement: Instant?
        while log.failure == nil, scheduler.now < deadline {
            run(for: .milliseconds(500))
            guard log.failure == nil else { return nil }
            // The other servers first get time to bring the centre the policies that it has lost.
            if scheduler.now.since(start) > round * 2 { meshOperator.signLostPolicies() }
            do {
                guard try disagreement() == nil else { continue }
            } catch let error as Digests.Unreadable {
                servers.storeFailed(at: fleet.nodes[error.node], with: error.cause)
                continue
            }
            // A server rewrites records that have lost their signature only after it is in sync
            // with every peer, so allow time for that.
            let hasCorruption: Bool = fleet.members.contains { node in
                node.readStore(reportingTo: log) { try $0.reader.lostRecordCount() } ?? 0 > 0
            }
            if firstAgreement == nil, hasCorruption {
                firstAgreement = scheduler.now
                run(for: .seconds(30))
                continue
            }
            // A feed withholds its end until the server has the proof that it has caught up.
            if unfinishedCatchUp() != nil { continue }
            let duration: Duration = (firstAgreement ?? scheduler.now).since(start)
            log.debug("healed after \(duration)")
            // Messages that are still in flight may yet break something.
            run(for: .seconds(2))
            return duration
        }
        guard log.failure == nil else { return nil }
        let cause: String = try disagreement() ?? unfinishedCatchUp() ?? ""
        throw RunFailure(reason: "no agreement \(roundsMax) rounds after the heal: \(cause)")
    }

    private func unfinishedCatchUp() -> String? {
        let behind: SimulatedNode? = fleet.members.first { node in
            guard let scopes = node.store?.reader.accessScopes else { return false }
            return scopes.isNewOrRestored || scopes.recovery?.awaitsRefill == true
        }
        return behind.map { "\($0.name) has not ended its fill" }
    }

    private func run(for duration: Duration) {
        scheduler.run(until: scheduler.now.advanced(by: duration), while: log.mayContinue)
    }

    private func disagreement() throws -> String? {
        let members: [SimulatedNode] = fleet.members
        if let stalled = members.first(where: { $0.server?.stall.isBlocking == true }) {
            return "\(stalled.name) considers its disk stalled"
        }
        if let difference = try Digests.difference(among: members) { return difference }
        for node in members {
            let table = node.engine?.membership.members ?? []
            let alive = Set<NodeID>(table.filter { $0.state == .alive }.map(\.node))
            // Servers of two different shops do not track each other.
            let missing: SimulatedNode? = members.first { other in
                other !== node && !alive.contains(other.id)
                    && (other.site == node.site || node.site == "centre" || other.site == "centre")
            }
            if let missing { return "\(node.name) does not see \(missing.name) alive" }
        }
        return nil
    }
}
