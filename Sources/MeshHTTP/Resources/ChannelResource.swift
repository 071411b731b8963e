// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/content`: the state of channels and their rollouts, rollback and verification.
struct ChannelResource {
    let content: ContentService
    let partitions: PartitionService

    func list() async throws -> Response {
        let overview = try await content.overview()
        let ranges = partitions.isDivided ? partitions.map.ranges(ownedBy: partitions.home) : [.all]
        var view = ContentView(
            channels: overview.channels.map { Self.view($0, overview, counting: ranges) },
            freshSeconds: overview.heartbeatAge?.seconds)
        view.localTime = overview.localTime
        return try .json(view)
    }

    func rollBack(_ call: Call) async throws -> Response {
        let release = try await content.rollBack(call.name)
        return try .json(PublishedView(release: "\(release.number)"), status: .created)
    }

    func verify(_ call: Call) async throws -> Response {
        let (chunks, damaged) = try await content.verify(call.name)
        return try .json(VerifyView(chunks: chunks, damaged: damaged))
    }

    private static func view(
        _ report: ChannelReport, _ overview: ContentOverview, counting ranges: [SiteRange]
    ) -> ChannelView {
        func server(
            _ line: ChannelProgress, _ known: ContentOverview.Server?, node: NodeID, age: Double?
        ) -> ServerContentView {
            var view = ServerContentView(
                node: known?.name ?? "\(node)", site: known?.member.site ?? "?",
                active: line.active.map { "\($0)" },
                target: "\(max(line.target, line.active ?? line.target))",
                phase: StableWord<ServerContentView>(rawValue: line.phase.name),
                bytesHere: line.bytesHere, bytesAll: line.bytesAll,
                reason: line.reason.isEmpty ? nil : line.reason, toldSeconds: age)
            if let target = report.releases.last(where: { $0.release.number == line.target }),
                !target.release.stages.isEmpty, let index = known?.member.stage(in: target.release)
            {
                view.stage = index + 1
            }
            return view
        }
        let others = report.others.map { other -> ServerContentView in
            let age: Double = Double(overview.wallMilliseconds) - Double(other.milliseconds)
            return server(
                other.line, overview.servers[other.node], node: other.node, age: max(0, age / 1000))
        }
        let left = report.own.bytesAll - min(report.own.bytesAll, report.own.bytesHere)
        return ChannelView(
            channel: report.channel,
            own: server(report.own, overview.own, node: overview.own.member.node, age: nil),
            bytesPerSecond: report.rate,
            expectedSeconds: report.rate > 1 && left > 0 ? Double(left) / report.rate : nil,
            releases: report.releases.map { view($0, overview, counting: ranges) }, servers: others)
    }

    private static func view(
        _ entry: ChannelReport.Entry, _ overview: ContentOverview, counting ranges: [SiteRange]
    ) -> ReleaseView {
        let release = entry.release
        var view = ReleaseView(
            release: "\(release.number)", message: release.message, createdMs: release.created,
            files: release.files, bytes: release.totalBytes, audience: "\(release.audience)",
            manifest: "\(release.manifest)", isHere: entry.isStored, isOpen: entry.isOpen,
            isHalted: entry.isHalted,
            rollbackOf: release.rollbackOf == 0 ? nil : release.rollbackOf,
            activateAt: release.activateAt.isEmpty ? nil : release.activateAt)
        guard !release.stages.isEmpty else { return view }
        let sizes: [Int]? = overview.stageSizes(of: entry, in: ranges)
        view.holdSeconds = release.holdSeconds
        view.stages = release.stages.indices.map { index in
            StageView(
                sites: "\(release.stages[index])", isOpened: entry.openedStages[index],
                servers: sizes?[index])
        }
        return view
    }
}

extension Problem {
    init(_ error: ContentError) {
        switch error {
        case .refused(let reason): self.init(.releaseRefused, reason)
        case .notNewer(let highest):
            self.init(
                .notNewer,
                "this channel already has release \(highest); publish again to get a higher number")
        case .unknown(let what): self.init(.unknownContent, what)
        case .incomplete(let count):
            self.init(.incomplete, "\(count) chunks have not been uploaded; publish again")
        case .noRoom(let why): self.init(.diskFull, why)
        }
    }
}
