// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

extension PurgeConditions {
    /// How recently a site must have proved that it stores the same records as this server.
    private static let syncAgeMax: Duration = .seconds(600)

    /// Gathers what a central server must know before it has old records removed for good: whether
    /// its clock is right, whether all servers can purge, and whether it may be missing records.
    init(
        clock: HostClock, links: LinkTable, keepAlive: KeepAlive, progress: PeerProgress,
        membership: Membership, reports: ReportTable, at now: Instant
    ) {
        self.init()
        guard let wall = clock.wall(now: now), let clockLastSet = clock.steadySince else { return }
        (self.now, clockSteadyFor) = (wall, now.since(clockLastSet))
        let offsets: [Duration] = links.unordered.compactMap { keepAlive[$0.id]?.clockOffset }
        isClockConfirmed = offsets.count(where: HostClock.agrees) * 2 > links.count

        let members: [Member] = membership.members.filter { $0.node != links.own.node }
        outdatedServers = members.filter { Self.mayBeOutdated($0, report: reports.all[$0.node]) }
            .sorted { $0.node < $1.node }.map { ($0.node, $0.site, $0.isCentral) }

        // A site counts as synced if one of its servers recently had the same records as this one,
        // and none of them reports that it is corrupt, behind or cloned (`copied`).
        let inSync: [Link] = links.unordered.filter { link in
            guard let lastInSync = progress.lastInSync(link.node) else { return false }
            return lastInSync >= link.since && now.since(lastInSync) <= Self.syncAgeMax
        }
        let unhealthy: [Member] = members.filter { member in
            member.state == .alive
                && reports.all[member.node]?.report.content.healthCodes
                    .contains { [.corrupt, .behind, .copied].contains($0) } == true
        }
        let syncedSites: Set<String> = Set(inSync.map(\.site)).subtracting(unhealthy.map(\.site))
        let syncedOrFormer = members.filter {
            $0.isFormer || ($0.state == .alive && syncedSites.contains($0.site))
        }
        syncedOrDeparted = Set(syncedOrFormer.map(\.node) + [links.own.node])
    }

    /// Whether a member may run a release that cannot purge. Such releases report no wire version.
    /// An unreachable server without a report does not block purging, because it may never return.
    private static func mayBeOutdated(_ member: Member, report: ReportTable.Entry?) -> Bool {
        if member.isFormer { return false }
        guard let report else { return member.state != .away }
        return report.report.content.wireVersion == nil
    }
}
