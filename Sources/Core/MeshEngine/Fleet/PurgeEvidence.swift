// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

extension PurgeEvidence {
    /// How recently a site must have proved that it holds the same as this server.
    private static let agreementAgeMax: Duration = .seconds(600)

    /// Gathers what decides whether old records may be purged (removed for good): whether the clock
    /// is trustworthy, which servers may run a release that cannot purge (`outdated`), and which
    /// have left or belong to a site that is in sync with this server (`settled`).
    init(
        clock: HostClock, links: LinkTable, keepAlive: KeepAlive, progress: PeerProgress,
        membership: Membership, reports: ReportTable, at now: Instant
    ) {
        self.init()
        guard let wall = clock.wall(now: now), let steady = clock.steadySince else { return }
        (self.now, clockSteadyFor) = (wall, now.since(steady))
        let offsets: [Duration] = links.unordered.compactMap { keepAlive[$0.id]?.clockOffset }
        isClockConfirmed = offsets.count(where: HostClock.agrees) * 2 > links.count

        let members: [Member] = membership.members.filter { $0.node != links.own.node }
        outdated = members.filter { Self.mayBeOutdated($0, report: reports.all[$0.node]) }
            .sorted { $0.node < $1.node }.map { ($0.node, $0.site, $0.isCentral) }

        let inSync: [Link] = links.unordered.filter { link in
            guard let proven = progress.lastInSync(link.node) else { return false }
            return proven >= link.since && now.since(proven) <= Self.agreementAgeMax
        }
        let unhealthy: [Member] = members.filter { member in
            member.state == .alive
                && reports.all[member.node]?.report.content.healthCodes
                    .contains { [.corrupt, .behind, .copied].contains($0) } == true
        }
        let sites: Set<String> = Set(inSync.map(\.site)).subtracting(unhealthy.map(\.site))
        let done = members.filter { $0.isFormer || ($0.state == .alive && sites.contains($0.site)) }
        settled = Set(done.map(\.node) + [links.own.node])
    }

    /// Whether a member may run a release that cannot purge. An unreachable server that has never
    /// reported does not block a purge, because it may never return.
    private static func mayBeOutdated(_ member: Member, report: ReportTable.Entry?) -> Bool {
        if member.isFormer { return false }
        guard let report else { return member.state != .away }
        return report.report.content.wireVersion == nil
    }
}
