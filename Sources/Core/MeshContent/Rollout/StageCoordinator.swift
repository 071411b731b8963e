// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// A central server's part in staged rollouts: it opens the next stage once the previous one has
/// run the release with success for the hold time, and halts the rollout if it fails on a server.
/// A stage without servers lasts the hold time too, in which an operator can correct a mistake.
///
/// In a sharded centre each shard sees only its own sites, so a stage opens once all have voted.
struct StageCoordinator: Sendable {
    /// How long to wait for a decision to come back as a record before writing it again.
    private static let retryDelay = Duration.seconds(5)

    private var healthySince: [StageDecision: (time: Instant, isEmpty: Bool)] = [:]
    private var holds: [StageDecision: [NodeID: ServerHold]] = [:]
    private var writtenAt: [StageDecision: Instant] = [:]

    /// The ranges of sites that this server's shard owns; nil if it sees every site.
    var owned: [SiteRange]?
    /// Whether this server may not know the whole fleet yet, so that a stage may only seem empty.
    var isRefilling: Bool = false

    /// Returns the decisions to write now.
    ///
    /// - Parameter recorded: the decisions and votes that have been written.
    mutating func decide(
        _ pending: [(release: Release, stage: Int)], halts: [StageDecision], fleet: [RolloutMember],
        statuses: [NodeID: [ChannelProgress]], recorded: Set<StageDecision>, at now: Instant
    ) -> [StageDecision] {
        var healthy: [StageDecision: (time: Instant, isEmpty: Bool)] = [:]
        var decisions: [StageDecision] = halts
        let earlierHolds: [StageDecision: [NodeID: ServerHold]] = holds
        if pending.isEmpty || !fleet.isEmpty { holds = [:] }
        // The fleet always includes this server, so an empty list means that it could not be read.
        for (release, stage) in pending where !fleet.isEmpty {
            let (channel, number) = (release.channel, release.number)
            let previous: [RolloutMember] = fleet.filter { $0.stage(in: release) == stage - 1 }
            let opening = StageDecision(channel: channel, release: number, stage: stage)
            for range in owned ?? [.all] {
                let members: [RolloutMember] = previous.filter { range.contains(site: $0.site) }
                let reports: [ChannelProgress?] = members.map { member in
                    statuses[member.node]?.first { $0.channel == channel }
                }
                var servers: [NodeID: ServerHold] = [:]
                for (member, status) in zip(members, reports) {
                    var hold: ServerHold = earlierHolds[opening]?[member.node] ?? ServerHold()
                    hold.observe(status, issues: member.issues, of: release, at: now)
                    servers[member.node] = hold
                }
                if reports.isEmpty, isRefilling { continue }
                let vote = owned.map { _ in
                    StageDecision.Vote(range: range, isEmpty: reports.isEmpty)
                }
                let approval = StageDecision(
                    channel: channel, release: number, stage: stage, vote: vote)
                // Other failures than these, such as a full disk, say nothing about the release and
                // merely delay the stage.
                if reports.contains(where: { $0?.phase == .refused && $0?.target == number })
                    || servers.values.contains(where: { $0.hasFailed(at: now) })
                {
                    let halt = StageDecision(channel: channel, release: number, stage: nil)
                    if !decisions.contains(halt) { decisions.append(halt) }
                } else if servers.values.allSatisfy(\.isHolding) {
                    // The time for which a stage was empty does not count as a test.
                    let earlier = healthySince[approval]
                    let since = earlier?.isEmpty == reports.isEmpty ? earlier?.time ?? now : now
                    healthy[approval] = (time: since, isEmpty: reports.isEmpty)
                    if now.since(since) >= .seconds(release.holdSeconds) {
                        for member in members { servers[member.node]?.endHoldTime() }
                        if servers.values.allSatisfy(\.hasPassed) { decisions.append(approval) }
                    }
                }
                holds[opening, default: [:]].merge(servers) { $1 }
            }
            if Self.isApproved(opening, by: recorded) { decisions.append(opening) }
        }
        healthySince = healthy
        writtenAt = writtenAt.filter { now.since($0.value) < Self.retryDelay }
        decisions = decisions.filter { writtenAt[$0] == nil && !recorded.contains($0) }
        for decision in decisions { writtenAt[decision] = now }
        return decisions
    }

    /// Whether the votes cover every site.
    private static func isApproved(_ opening: StageDecision, by all: Set<StageDecision>) -> Bool {
        let votes: [StageDecision.Vote] = all.filter {
            ($0.channel, $0.release, $0.stage) == (opening.channel, opening.release, opening.stage)
        }.compactMap(\.vote)
        return SiteRange.all.isCovered(by: votes.map(\.range))
    }
}
