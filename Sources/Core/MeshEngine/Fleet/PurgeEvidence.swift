// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
internal import MeshMembership
package import MeshReplication
internal import MeshTrust

extension Engine {
    /// How recently a site must have proved that it holds the same as this server.
    private static let agreementAgeMax = Duration.seconds(600)

    /// What this server knows of its clock and its peers, for deciding what to purge.
    package func purgeEvidence(now: Instant) -> PurgeEvidence {
        var evidence = PurgeEvidence()
        guard let wall = clock.wall(now: now), let steady = clock.steadySince else {
            return evidence
        }
        (evidence.now, evidence.clockSteadyFor) = (wall, now.since(steady))
        let agreeing = links.values.compactMap(\.liveness.clockOffset).count {
            (.zero - HostClock.tolerance...HostClock.tolerance).contains($0)
        }
        evidence.isClockConfirmed = agreeing * 2 > links.count
        let members = membership.members.filter { $0.node != own.node }
        evidence.outdated = members.filter { mayBeOutdated($0) }.sorted { $0.node < $1.node }
            .map { ($0.node, $0.site, $0.isCentral) }
        let sites = agreeingSites(members, now: now)
        evidence.settled = Set(
            members.filter { member in
                [.left, .revoked].contains(member.state)
                    || (member.state == .alive && sites.contains(member.site))
            }.map(\.node) + [own.node])
        return evidence
    }

    /// A server that is away and has never reported holds nothing up: it may never come back.
    private func mayBeOutdated(_ member: Member) -> Bool {
        if [.left, .revoked].contains(member.state) { return false }
        guard let entry = reporting.book.all[member.node] else { return member.state != .away }
        return entry.report.content.wireVersion == nil
    }

    /// The linked sites that hold the same as this server, and report no missing records.
    private func agreeingSites(_ members: [Member], now: Instant) -> Set<String> {
        let agreeing = links.values.filter { link in
            guard let agreed = exchanges[link.node]?.inStep else { return false }
            return agreed >= link.since && now.since(agreed) <= Self.agreementAgeMax
        }
        let troubled = members.filter { member in
            member.state == .alive
                && reporting.book.all[member.node]?.report.content.troubles
                    .contains { [.damaged, .behind, .copied].contains($0) } == true
        }
        return Set(agreeing.map(\.peer.certificate.ticket.site)).subtracting(troubled.map(\.site))
    }
}
