// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A central server's part in staged rollouts: it opens the next stage once the previous one has
/// been healthy for the hold time, and halts the rollout if a server there rejects the release.
struct StageCoordinator: Sendable {
    /// How long to wait for a decision to come back as a record before writing it again.
    private static let retryDelay = Duration.seconds(5)

    private var healthySince: [StageDecision: Instant] = [:]
    private var writtenAt: [StageDecision: Instant] = [:]

    /// Returns the decisions to write now.
    mutating func decide(
        _ pending: [(release: Release, stage: Int)], fleet: [RolloutMember],
        statuses: [NodeID: [ChannelProgress]], at now: Instant
    ) -> [StageDecision] {
        var healthy: [StageDecision: Instant] = [:]
        var decisions: [StageDecision] = []
        for (release, stage) in pending {
            let (channel, number) = (release.channel, release.number)
            let previous: [RolloutMember] = fleet.filter { $0.stage(in: release) == stage - 1 }
            let lines: [ChannelProgress?] = previous.map { member in
                statuses[member.node]?.first { $0.channel == channel }
            }
            // Other failures, such as a full disk, say nothing about the release: they only delay.
            if lines.contains(where: { $0?.phase == .refused && $0?.target == number }) {
                decisions.append(StageDecision(channel: channel, release: number, stage: nil))
            } else if !lines.isEmpty, lines.allSatisfy({ Self.hasVerified(number, $0) }) {
                let opening = StageDecision(channel: channel, release: number, stage: stage)
                let since = healthySince[opening] ?? now
                healthy[opening] = since
                if now.since(since) >= .seconds(release.holdSeconds) { decisions.append(opening) }
            }
        }
        healthySince = healthy
        writtenAt = writtenAt.filter { now.since($0.value) < Self.retryDelay }
        decisions = decisions.filter { writtenAt[$0] == nil }
        for decision in decisions { writtenAt[decision] = now }
        return decisions
    }

    /// Whether a server serves a release and its probe has passed. A server reports a later target
    /// only after the probe, so one that is preparing a scheduled release counts.
    private static func hasVerified(_ release: ReleaseNumber, _ line: ChannelProgress?) -> Bool {
        guard let line, line.active == release, !line.phase.isFailure else { return false }
        return line.phase == .active || line.target > release
    }
}
