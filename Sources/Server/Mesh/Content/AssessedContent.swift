// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership

/// The rollout status of every content channel, with a row for each server in the audience.
///
/// A server reports that it is working towards the release `target`. The server should be serving
/// `dueRelease` now. `pendingRelease` is the newest release that the server may download but does
/// not serve yet.
package struct AssessedContent: Sendable {
    package let overview: ContentOverview
    /// Whether newer releases can arrive.
    package let isCentreReachable: Bool
    /// This server's row, by channel.
    package private(set) var own: [String: ServerContentView] = [:]
    /// The other servers' rows, by channel.
    package private(set) var others: [String: [ServerContentView]] = [:]

    init(_ snapshot: HealthSnapshot) throws {
        guard let overview = snapshot.content else {
            throw MeshError(.busy, "the content has not been read yet; try again")
        }
        self.overview = overview
        isCentreReachable = snapshot.fleet.isCentreReachable
        let assessment = snapshot.assessment
        let reports = Dictionary(overview.channels.map { ($0.channel, $0) }) { first, _ in first }
        var reportedAt: [NodeID: UInt64] = [:]
        for other in overview.channels.flatMap(\.others) {
            reportedAt[other.node] = other.milliseconds
        }
        for server in [assessment.facts.thisServer] + assessment.facts.peers {
            guard let member = assessment.facts.content.members[server.id] else { continue }
            let health = assessment.health(of: server)
            for channel in health.channels {
                guard var row = Self.row(channel, of: health.status) else { continue }
                row.stage = Self.stage(of: member, channel, in: reports[channel.channel])
                if channel.channel == UpgradeGate.channel {
                    Self.addVersion(of: health.status, to: &row, in: reports[channel.channel])
                }
                if server.id == assessment.facts.thisServer.id {
                    own[channel.channel] = row
                    continue
                }
                if channel.progress != nil, let time = reportedAt[server.id] {
                    // The age of the server's last report.
                    row.toldSeconds =
                        max(0, Double(overview.wallMilliseconds) - Double(time)) / 1000
                }
                others[channel.channel, default: []].append(row)
            }
        }
    }

    private static func row(
        _ channel: ChannelHealth, of server: ObservedServer
    ) -> ServerContentView? {
        let status = channel.progress
        guard
            let target = status.map({ max($0.target, $0.active ?? $0.target) })
                ?? channel.pendingRelease
        else { return nil }
        var row = ServerContentView(
            node: server.name, site: server.site, active: status?.active?.description,
            target: target.description,
            phase: StableCode<ServerContentView>(rawValue: status?.phase.name ?? "unknown"),
            bytesHere: status?.storedBytes ?? 0, bytesAll: status?.totalBytes ?? 0,
            reason: status.flatMap { $0.reason.isEmpty ? nil : $0.reason }, toldSeconds: nil)
        row.state = StableCode<ContentState>(rawValue: channel.state.rawValue)
        row.intended = channel.dueRelease?.description
        row.reachable = server.state != .away
        row.issue = channel.issue(of: server.fullName).map { HealthText($0).view }
        return row
    }

    /// A release counts as failed on a server that runs a newer version than its package.
    private static func addVersion(
        of server: ObservedServer, to row: inout ServerContentView, in report: ChannelReport?
    ) {
        guard let running = server.report?.softwareVersion, !running.isEmpty else { return }
        row.version = running
        let active: String? = row.active
        guard row.phase == .active,
            let entry = report?.releases.last(where: { $0.release.number.description == active }),
            SoftwareVersion(running) > SoftwareVersion(entry.release.message)
        else { return }
        row.phase = .failed
        row.state = .failed
        row.reason = "it runs the newer \(running); publish that, or go back by hand"
    }

    /// The server's rollout stage, counted from 1. An idle server is placed by `pendingRelease`.
    private static func stage(
        of member: RolloutMember, _ channel: ChannelHealth, in report: ChannelReport?
    ) -> Int? {
        let reportsNoRollout = channel.progress == nil || channel.progress?.phase == .active
        let number = (reportsNoRollout ? channel.pendingRelease : nil) ?? channel.progress?.target
        guard let release = report?.releases.last(where: { $0.release.number == number })?.release,
            !release.stages.isEmpty
        else { return nil }
        return member.stage(in: release).map { $0 + 1 }
    }
}
