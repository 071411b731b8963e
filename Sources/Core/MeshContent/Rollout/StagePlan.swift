// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The stages that a publisher signs, in which each percentage has become whole sites.
///
/// A percentage counts the audience's sites outside the centre, rounded up, and includes those of
/// earlier percentages. Sites are chosen by a hash, so each release of a channel gets the same.
package struct StagePlan: Sendable {
    /// Seven lists of this size still fit into a signed release.
    private static let listBytesMax: Int = 1024

    /// One stage for each that was requested. A percentage for which no site remains is unchanged,
    /// because without it the sites that the publisher does not know would get the release sooner.
    package private(set) var stages: [Stage] = []
    /// The requested sites, groups and first percentage that have no server in the audience.
    package private(set) var vacant: [Stage] = []

    /// - Parameter fleet: every server of the mesh.
    package init(_ requested: [Stage], channel: String, audience: Audience, fleet: [RolloutMember])
    {
        let members: [RolloutMember] = fleet.filter { $0.receives(audience) }
        func sites(in stage: Stage) -> Set<String> {
            let servers = members.filter { stage.includes($0.site, groups: $0.groups, in: channel) }
            return Set(servers.map(\.site))
        }
        let ranked: [(UInt8, String)] = Set(members.filter { !$0.isCoordinator }.map(\.site))
            .map { (Stage.percentile(of: $0, in: channel), $0) }
        var remaining: [String] = ranked.sorted { $0 < $1 }.map { $0.1 }
        var chosenCount: Int = 0
        for request in requested {
            var stage: Stage = request
            var parts: [Stage] = []
            switch request {
            case .all: break
            case .sites(let names): parts = names.map { Stage.sites([$0]) }
            case .group: parts = [request]
            case .percent(let share):
                let wanted: Int = max(1, (ranked.count * Int(share) + 99) / 100 - chosenCount)
                stage = Self.stage(of: remaining.prefix(wanted), in: channel) ?? request
                chosenCount += sites(in: stage).intersection(remaining).count
                if stages.isEmpty { parts = [stage] }
            }
            vacant += parts.filter { sites(in: $0).isEmpty }
            let included: Set<String> = sites(in: stage)
            remaining.removeAll { included.contains($0) }
            stages.append(stage)
        }
    }

    /// The site or group that an audience names, if no server belongs to it.
    package static func vacancy(of audience: Audience, in fleet: [RolloutMember]) -> Stage? {
        switch audience {
        case .site(let name): fleet.contains { $0.site == name } ? nil : .sites([name])
        case .group(let name): fleet.contains { $0.groups.contains(name) } ? nil : .group(name)
        case .all: nil
        }
    }

    /// Lists sites or, if they are too many, returns the least percentage that includes them all.
    private static func stage(of sites: ArraySlice<String>, in channel: String) -> Stage? {
        guard let last = sites.last else { return nil }
        let fits: Bool =
            sites.count <= ContentSpecification.stageSitesMax
            && sites.joined(separator: ",").utf8.count <= listBytesMax
        return fits ? .sites(sites.sorted()) : .percent(Stage.percentile(of: last, in: channel) + 1)
    }
}
