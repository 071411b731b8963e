// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshContent
import MeshCore

/// Resolves the audience and the stages of a new release against the fleet, and shows the result.
struct StageResolution {
    private let requested: [Stage]
    /// Nil if there is nothing to resolve, or the fleet is unknown.
    private let plan: StagePlan?
    /// The site or group of `--to`, if it has no server.
    private let vacantAudience: Stage?

    /// The stages to sign. Without a plan, a percentage keeps its meaning by hash.
    var stages: [Stage] { plan?.stages ?? requested }

    init(_ requested: [Stage], channel: String, audience: Audience, at client: NodeClient) async {
        self.requested = requested
        var fleet: [RolloutMember]?
        let hasStages: Bool = requested.count > 1
        do {
            if hasStages || audience != .all {
                fleet = try await Self.fleet(at: client.quiet, unlessAt: hasStages ? nil : audience)
            }
        } catch {
            let subject: String = hasStages ? "the stages" : "the sites of --to"
            Console.report(
                """
                warning: \(subject) are not checked, so one may have no servers: \(Failure.message(of: error))
                to check them, publish through a central server, with a token that also has _mesh:r
                """)
        }
        plan = fleet.map { StagePlan(requested, channel: channel, audience: audience, fleet: $0) }
        vacantAudience = fleet.flatMap { StagePlan.vacancy(of: audience, in: $0) }
    }

    /// Returns nil for a server of the site `audience`, which thereby exists.
    private static func fleet(
        at client: NodeClient, unlessAt audience: Audience?
    ) async throws -> [RolloutMember]? {
        let status: StatusView = try await client.status()
        if audience == Audience.site(status.site) { return nil }
        guard status.role == "central" else {
            throw Failure("this server does not know every site")
        }
        let view: FleetChangesView = try await client.fleetChanges()
        guard view.missing == nil else { throw Failure("a shard of the centre did not respond") }
        return view.servers.map {
            RolloutMember(
                node: .zero, site: $0.site, groups: $0.groups, isCoordinator: $0.role == "central")
        }
    }

    /// Whether an existing release has these stages. A percentage means other sites as the fleet
    /// changes, which is no reason to repeat a rollout that has finished.
    func matches(_ signed: [Stage], _ view: ReleaseView) -> Bool {
        if signed == requested || signed == stages { return true }
        let fixed: [Stage] = requested.filter { if case .percent = $0 { false } else { true } }
        return fixed != requested && fixed.allSatisfy { signed.contains($0) }
            && view.stages?.last?.isOpened == true
    }

    /// The likely mistakes in the stages and the audience.
    private var warnings: [String] {
        var warnings: [String] = (plan?.vacant ?? []).map {
            "\($0) has no server in the audience, so the rollout will go on without a test there"
        }
        let tail: ArraySlice<Stage> = requested.drop { $0 != .all && $0 != .percent(100) }
        if let whole = tail.first, let late = tail.dropFirst().first(where: { $0 != .all }) {
            warnings.append(
                "\(late) comes after \(whole), so the other sites do not wait for it; put the smallest stage first"
            )
        }
        if let vacantAudience {
            warnings.append("--to \(vacantAudience) has no server, so none gets this now")
        }
        return warnings
    }

    /// Prints the stages, and warns if they or the audience look mistaken.
    func show() {
        for (index, stage) in (plan?.stages ?? []).enumerated() {
            let origin: String = stage == requested[index] ? "" : " (for \(requested[index]))"
            Console.report("stage \(index + 1) of \(stages.count): \(stage)\(origin)")
        }
        warnings.forEach(Console.warn)
    }
}
