// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshTrust

/// The rollout status of every content channel, with a row for each server that should have it.
package struct AssessedContent: Sendable {
    package let overview: ContentOverview
    /// Whether newer releases can arrive.
    package let isCentreReachable: Bool
    /// This server's row, by channel.
    package private(set) var own: [String: ServerContentView] = [:]
    /// The other servers' rows, by channel.
    package private(set) var others: [String: [ServerContentView]] = [:]

    init(_ survey: HealthSurvey) throws {
        guard let overview = survey.content else {
            throw Problem(.busy, "the content has not been read yet; try again")
        }
        self.overview = overview
        isCentreReachable = survey.fleet.isCentreReachable
        let assessment = survey.assessment
        let reports = Dictionary(overview.channels.map { ($0.channel, $0) }) { first, _ in first }
        var reportedAt: [NodeID: UInt64] = [:]
        for other in overview.channels.flatMap(\.others) {
            reportedAt[other.node] = other.milliseconds
        }
        for server in [assessment.facts.own] + assessment.facts.peers {
            guard let member = assessment.facts.content.members[server.id] else { continue }
            let health = assessment.health(of: server)
            for channel in health.channels {
                guard var line = Self.line(channel, of: health.standing) else { continue }
                line.stage = Self.stage(of: member, channel, in: reports[channel.channel])
                if server.id == assessment.facts.own.id {
                    own[channel.channel] = line
                    continue
                }
                if channel.status != nil, let time = reportedAt[server.id] {
                    line.toldSeconds =
                        max(0, Double(overview.wallMilliseconds) - Double(time)) / 1000
                }
                others[channel.channel, default: []].append(line)
            }
        }
    }

    private static func line(
        _ channel: ChannelHealth, of server: ServerStanding
    ) -> ServerContentView? {
        let status = channel.status
        guard let target = status.map({ max($0.target, $0.active ?? $0.target) }) ?? channel.pending
        else { return nil }
        var line = ServerContentView(
            node: server.name, site: server.site, active: status?.active?.description,
            target: target.description,
            phase: StableWord<ServerContentView>(rawValue: status?.phase.name ?? "unknown"),
            bytesHere: status?.bytesHere ?? 0, bytesAll: status?.bytesAll ?? 0,
            reason: status.flatMap { $0.reason.isEmpty ? nil : $0.reason }, toldSeconds: nil)
        line.state = StableWord<ContentState>(rawValue: channel.state.rawValue)
        line.intended = channel.intended?.description
        line.reachable = server.state != .away
        line.issue = channel.issue(of: server.fullName).map { HealthText($0).view }
        return line
    }

    /// The server's stage, from 1, in the rollout that it works on or has yet to hear of.
    private static func stage(
        of member: RolloutMember, _ channel: ChannelHealth, in report: ChannelReport?
    ) -> Int? {
        let isUnaware = channel.status == nil || channel.status?.phase == .active
        let number = (isUnaware ? channel.pending : nil) ?? channel.status?.target
        guard let release = report?.releases.last(where: { $0.release.number == number })?.release,
            !release.stages.isEmpty
        else { return nil }
        return member.stage(in: release).map { $0 + 1 }
    }
}
