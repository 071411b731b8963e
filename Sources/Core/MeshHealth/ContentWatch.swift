// SPDX-License-Identifier: Apache-2.0

package import MeshContent
package import MeshCore

/// Distinguishes a download of a content release that is under way from one that is stuck.
///
/// A release rolls out in stages, each of which *opens* it to more servers. This type remembers
/// when each stage opened and when each server last made progress, on this host's monotonic clock.
package struct ContentWatch: Sendable {
    /// The releases of one channel, and what servers have reported about it.
    package struct Channel: Sendable {
        let name: String
        /// Oldest first, each with the indexes of the rollout stages that have opened.
        let releases: [(release: Release, openStages: Set<Int>)]
        let statuses: [NodeID: ChannelProgress]
        /// The release from which each server has been downloading without activating any.
        fileprivate var firstAttempts: [NodeID: ReleaseNumber] = [:]

        package init(
            _ name: String, releases: [(release: Release, openStages: Set<Int>)],
            statuses: [NodeID: ChannelProgress]
        ) { (self.name, self.releases, self.statuses) = (name, releases, statuses) }
    }

    /// A release that the servers of one stage may download. `isDue` means that the release's
    /// activation time has passed.
    private struct OpenRelease: Hashable {
        let channel: String
        let number: ReleaseNumber
        let stage: Int
        let isDue: Bool
    }

    /// A server that gets no closer to a release for this long is behind.
    private static let stallLimit = Duration.seconds(60)
    /// How long a downloaded release may await its local activation time. Time zones span 26 h.
    private static let readyLimit = Duration.seconds(26 * 3600)
    /// The `reason` of a status contains this text while the server is outside its download hours.
    static let hoursSetting = "content.hours"

    private var channels: [Channel] = []
    private var localTime = ""
    private var openedAt: [OpenRelease: Instant] = [:]
    private var progressedAt: [NodeID: Instant] = [:]

    package init() {}

    /// - Parameter localTime: this host's clock, in the format of activation times.
    package mutating func observe(_ current: [Channel], localTime: String, now: Instant) {
        let before = self
        (channels, self.localTime, openedAt, progressedAt) = (current, localTime, [:], [:])
        for (index, channel) in current.enumerated() {
            for (release, stages) in channel.releases {
                for stage in stages {
                    let openRelease = openRelease(of: release, to: stage)
                    openedAt[openRelease] = before.openedAt[openRelease] ?? now
                }
            }
            let earlier = before.channels.first { $0.name == channel.name }
            for (node, new) in channel.statuses {
                let old = earlier?.statuses[node]
                channels[index].firstAttempts[node] = Self.firstAttempt(
                    known: earlier?.firstAttempts[node], from: old, to: new)
                let isSame =
                    old?.phase == new.phase && old?.active == new.active
                    && old?.storedBytes == new.storedBytes
                progressedAt[node] =
                    isSame ? progressedAt[node] ?? before.progressedAt[node] ?? now : now
            }
        }
    }

    /// A server has not attempted the releases that came and went before it joined, while it was
    /// offline or outside its download hours.
    private static func firstAttempt(
        known: ReleaseNumber?, from old: ChannelProgress?, to new: ChannelProgress
    ) -> ReleaseNumber? {
        if new.phase == .refused { return nil }
        if let known, old?.active == new.active { return known }
        // If this host starts during a download, it cannot know which releases were attempted.
        if old == nil, new.phase == .fetching, !new.reason.contains(hoursSetting),
            let active = new.active
        {
            return active
        }
        return new.storedBytes > 0 && new.target != new.active ? new.target : nil
    }

    /// Assesses the channels that a server reports or should have.
    ///
    /// - Parameters:
    ///   - canProgress: false if the server is unreachable or cannot write.
    ///   - upFor: how long the server has been reachable; nil if there is no known outage.
    package func channels(
        of member: RolloutMember, canProgress: Bool, upFor: Duration?, now: Instant
    ) -> [ChannelHealth] {
        channels.compactMap { channel -> ChannelHealth? in
            let status = channel.statuses[member.node]
            let pending = pending(in: channel, for: member, above: status?.active)
            guard status != nil || !pending.isEmpty else { return nil }
            // Time the wait for the oldest due release or, if none is due, for the newest release.
            let awaited = pending.last(where: \.isDue) ?? pending.first
            let changeTimes = [awaited.flatMap { openedAt[$0] }, progressedAt[member.node]]
            let ages: [Duration?] = changeTimes.map { $0.map { now.since($0) } } + [upFor]
            let idle = ages.compactMap { $0 }.min() ?? .zero
            var state =
                status.flatMap {
                    stateByPhase($0, in: channel, pending, idle: canProgress ? idle : nil)
                }
                ?? (canProgress && idle < Self.stallLimit ? .updating : .behind)
            if state == .held, let status, isStageOverdue(status, in: channel, now: now) {
                state = .behind
            }
            let missed = firstMissed(by: member.node, in: channel, pending, now: now)
            if state == .updating, missed != nil { state = .behind }
            return ChannelHealth(
                channel: channel.name, state: state,
                dueRelease: pending.first(where: \.isDue)?.number ?? status?.active,
                pendingRelease: pending.first?.number, progress: status, firstMissed: missed)
        }
    }

    /// The first release that a newer one replaced before a downloading server could activate it,
    /// once it has been open for `stallLimit`. Progress towards the newer one does not excuse that.
    private func firstMissed(
        by node: NodeID, in channel: Channel, _ pending: [OpenRelease], now: Instant
    ) -> ReleaseNumber? {
        guard channel.statuses[node]?.phase == .fetching, let first = channel.firstAttempts[node],
            let missed = pending.filter({ $0.isDue && $0.number >= first }).dropFirst().last,
            let opened = openedAt[missed], now.since(opened) >= Self.stallLimit
        else { return nil }
        return missed.number
    }

    /// The state that follows from the reported phase; nil if it depends on recent progress.
    ///
    /// - Parameter idle: the time without progress; nil if the server cannot make any.
    private func stateByPhase(
        _ status: ChannelProgress, in channel: Channel, _ pending: [OpenRelease], idle: Duration?
    ) -> ChannelHealth.State? {
        let newestDue = pending.first(where: \.isDue)
        switch status.phase {
        case .failed, .refused: return .failed
        case .active: return pending.isEmpty ? .current : nil
        case .held:
            // The server waits for its stage to open.
            guard pending.isEmpty else { return nil }
            let target = channel.releases.last { $0.release.number == status.target }
            let startsLater: Bool = target.map { $0.release.activateAt > localTime } ?? false
            return startsLater ? .scheduled : .held
        case .fetching:
            let canProgress: Bool = idle != nil
            return canProgress && status.reason.contains(Self.hoursSetting) ? .held : nil
        case .ready:
            // The files are downloaded. The server is waiting to activate the release, or for the
            // health check after activation. `status.reason` is set if that check could not start.
            let awaitsHealthCheck = status.target == status.active
            // An upgrade always says what it waits for.
            if awaitsHealthCheck, !status.reason.isEmpty, channel.name != UpgradeGate.channel {
                return nil
            }
            if let newestDue, status.target < newestDue.number { return nil }
            if newestDue == nil, !awaitsHealthCheck { return .scheduled }
            guard let idle else { return .unknown }
            return idle < Self.readyLimit ? .updating : .behind
        }
    }

    /// Whether the next stage is still closed long after the release's soak time (`holdSeconds`).
    private func isStageOverdue(
        _ status: ChannelProgress, in channel: Channel, now: Instant
    ) -> Bool {
        guard status.phase == .held,
            let target = channel.releases.last(where: { $0.release.number == status.target }),
            let opened = openedAt[openRelease(of: target.release, to: target.openStages.max() ?? 0)]
        else { return false }
        return now.since(opened) >= Self.readyLimit + .seconds(target.release.holdSeconds)
    }

    /// The releases open to a server and newer than the one it serves (`active`), newest first.
    private func pending(
        in channel: Channel, for member: RolloutMember, above active: ReleaseNumber?
    ) -> [OpenRelease] {
        var releases: [OpenRelease] = []
        for (release, stages) in channel.releases.reversed() {
            if let active, release.number <= active { break }
            guard let stage = member.stage(in: release), stages.contains(stage) else { continue }
            releases.append(openRelease(of: release, to: stage))
        }
        return releases
    }

    private func openRelease(of release: Release, to stage: Int) -> OpenRelease {
        OpenRelease(
            channel: release.channel, number: release.number, stage: stage,
            isDue: release.activateAt <= localTime)
    }
}

package struct ContentFacts: Sendable {
    package var rollouts = ContentWatch()
    /// The servers whose content status reaches this one.
    package var members: [NodeID: RolloutMember] = [:]
    /// This server's channels whose download has missed the daily window set by `content.hours`.
    package var overdueChannels: Set<String> = []

    func channels(
        of server: NodeID, canProgress: Bool, upFor: Duration?, now: Instant
    ) -> [ChannelHealth] {
        members[server].map {
            rollouts.channels(of: $0, canProgress: canProgress, upFor: upFor, now: now)
        } ?? []
    }
}
