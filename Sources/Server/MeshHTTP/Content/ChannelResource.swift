// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/content`: rollout status, rollback and verification of channels. A channel is a named
/// series of releases of published files.
struct ChannelResource {
    let content: ContentService
    let fleet: FleetService
    let shards: ShardService

    func list() async throws -> Response {
        let assessed = try await fleet.content()
        let overview = assessed.overview
        let ranges =
            shards.needsOtherShards ? shards.map.ranges(ownedBy: shards.localShard) : [.all]
        var view = ContentView(
            channels: overview.channels.compactMap { Self.view($0, assessed, counting: ranges) },
            freshSeconds: overview.heartbeatAge?.seconds)
        (view.localTime, view.centreReachable) = (overview.localTime, assessed.isCentreReachable)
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

    func checkIn(_ call: Call) async throws -> Response {
        let report = try call.request.json(
            UpgradeReport.self, members: ["release", "phase", "reason"])
        return try .json(try await UpgradeService(content, fleet).checkIn(report))
    }

    private static func view(
        _ report: ChannelReport, _ assessed: AssessedContent, counting ranges: [SiteRange]
    ) -> ChannelView? {
        guard let own = assessed.own[report.channel] else { return nil }
        let left = report.own.totalBytes - min(report.own.totalBytes, report.own.storedBytes)
        return ChannelView(
            channel: report.channel, own: own, bytesPerSecond: report.rate,
            expectedSeconds: report.rate > 1 && left > 0 ? Double(left) / report.rate : nil,
            releases: report.releases.map { view($0, assessed.overview, counting: ranges) },
            servers: assessed.others[report.channel] ?? [])
    }

    private static func view(
        _ entry: ChannelReport.Entry, _ overview: ContentOverview, counting ranges: [SiteRange]
    ) -> ReleaseView {
        let release = entry.release
        var view = ReleaseView(
            release: "\(release.number)", message: release.message, createdMs: entry.published,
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

extension ChannelResource {
    private static let upgradeReport: Schema = .object(
        [
            "release": .text("The newest release that the installer has handled."),
            "phase": .text("How far its installation is."),
            "reason": .text("Why it waits or has failed."),
        ], required: [], isClosed: true)

    static let routes: [Route] = [
        .polled(
            "/v1/content",
            summary: "List content channels.",
            permission: .readsContent, placement: .allShards { try await $0.content() },
            responses: [.ok()],
            build: { api, _ in api.pages.addingWarning(to: try await api.channels.list()) }),
        Route(
            .POST, "/v1/content/rollback/\(.channel)",
            summary: "Roll back to the previous release.",
            permission: .operatorGrant(.write), placement: .local,
            responses: [.json(201, "The release is published.")],
            handler: .task { try await $0.channels.rollBack($1) }),
        Route(
            .POST, "/v1/content/verify/\(.channel)",
            summary: "Verify every chunk of a channel.",
            permission: .operatorGrant(.write), placement: .local,
            responses: [.ok()],
            handler: .task { try await $0.channels.verify($1) }),
        Route(
            .POST, "/v1/upgrade",
            summary: "Report the installer's state, and learn which upgrade is due.",
            permission: .adminSocket, placement: .local, traits: [.unaudited],
            body: .json(upgradeReport),
            responses: [.ok()],
            handler: .task { try await $0.channels.checkIn($1) }),
    ]
}
