// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshHealth
internal import MeshRules
internal import MeshStore

/// Turns unacknowledged incidents (recorded events that may have lost or duplicated data) into
/// health issues. It rereads only the sites that have changed.
struct IncidentScan: Sendable {
    /// Each site has one issue for each server with open incidents.
    private(set) var issues: [String: [HealthIssue]] = [:]
    private(set) var acknowledgedForks: Set<NodeID> = []
    private var seen: IncidentLog.Revisions?

    /// This blocks on the disk.
    mutating func step(in store: StoreReader) throws {
        let log = IncidentLog(store)
        let current: IncidentLog.Revisions = log.revisions
        var sites: [String] = current.bySite.filter { seen?.bySite[$0.key] != $0.value }.map(\.key)
        if seen?.ofAllSites != current.ofAllSites { sites = try log.sites() + issues.keys }
        for site in sites {
            let all: [Incident] = try log.all(at: site)
            for fork in all where fork.kind == .fork && fork.acknowledgedAt != nil {
                acknowledgedForks.insert(fork.server)
            }
            let open = Dictionary(grouping: all.filter { $0.acknowledgedAt == nil }, by: \.server)
            let found: [HealthIssue] = try open.sorted { $0.key < $1.key }.map { server, list in
                HealthIssue(
                    .incident, try log.name(of: server),
                    with: [
                        .count: .count(list.count), .cause: Self.joined(list.map(\.kind.rawValue)),
                        .namespace: Self.joined(list.flatMap(\.examples).map(\.scope.namespace)),
                    ])
            }
            issues[site] = found.isEmpty ? nil : found
        }
        seen = current
    }

    private static func joined(_ names: [String]) -> HealthIssue.Value? {
        names.isEmpty ? nil : .text(Set(names).sorted().joined(separator: ", "))
    }
}
