// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1
internal import Synchronization

/// Sends a request to every shard of the centre and merges the responses. Each shard
/// owns a hash range of sites.
struct ScatterGather: Sendable {
    struct Parts<View: Sendable> {
        let local: View
        let byShard: [String: View]
        let missing: [MissingRange]
        let map: ShardMap

        /// Collects the items of all shards, taking each only from the shard that owns its site.
        func owned<Item>(_ items: (View) -> [Item], site: (Item) -> String) -> [Item] {
            byShard.sorted { $0.key < $1.key }.flatMap { shard, view in
                items(view).filter { map.ownedRange(of: site($0)).owner == shard }
            }
        }

        /// Throws if a shard did not respond. Use it where an incomplete result would do harm.
        func requireComplete() throws {
            if let gap = missing.first { throw Problem(.partitionUnavailable, gap.message) }
        }
    }

    /// The ranges for which `parts` got no response.
    private final class Gaps: Sendable {
        let missing: Mutex<[MissingRange]> = Mutex([])
    }

    /// The states of a site, worst first. `dark` means offline, and `partly` partly offline.
    private static let siteStates = ["dark", "partly", "troubled", "behind", "unknown", "well"]

    let call: Call
    let forwarder: ShardForwarder
    private let gaps: Gaps = Gaps()

    static func response(
        to call: Call, _ forwarder: ShardForwarder, merge: (ScatterGather) async throws -> Response
    ) async throws -> Response {
        let gather = ScatterGather(call: call, forwarder: forwarder)
        var response: Response = try await merge(gather)
        if let omittedSites = OmittedSites(unavailable: gather.gaps.missing.withLock { $0 }) {
            try response.markPartial(omittedSites)
        }
        return response
    }

    /// Asks this server first, so that a bad request fails as it does without shards.
    func parts<View: Decodable & Sendable>(_ type: View.Type) async throws -> Parts<View> {
        let shards = forwarder.resources.shards
        let local: View = try await forwarder.local(call).decoded()
        let (values, missing) = await shards.gather { shard in
            shard == shards.localShard
                ? local : try await forwarder.response(to: call, from: shard).decoded()
        }
        gaps.missing.withLock { $0 += missing }
        return Parts(local: local, byShard: values, missing: missing, map: shards.map)
    }

    func sites() async throws -> Response {
        let parts = try await parts(SitesView.self)
        let central = Set(parts.map.shards.map(\.site))
        func rank(_ site: SiteView) -> (Int, String) {
            (Self.siteStates.firstIndex(of: site.state.rawValue) ?? 0, site.site)
        }
        var view = parts.local
        view.sites.removeAll { !central.contains($0.site) }
        view.sites += parts.owned(\.sites, site: \.site).filter { !central.contains($0.site) }
        view.sites.sort { rank($0) < rank($1) }
        return .json { view.write(to: &$0) }
    }

    func peers() async throws -> Response {
        let parts = try await parts(PeersView.self)
        var view = parts.local
        view.peers.removeAll { $0.role != "central" }
        view.peers += parts.owned(\.peers, site: \.site).filter { $0.role != "central" }
        view.peers.sort { ($0.site, $0.node, $0.id) < ($1.site, $1.node, $1.id) }
        var issues = view.issues ?? []
        for (_, part) in parts.byShard.sorted(by: { $0.key < $1.key }) {
            let known = Set(issues.map { [$0.code, $0.subject] })
            issues += (part.issues ?? []).filter { !known.contains([$0.code, $0.subject]) }
        }
        (view.issues, view.trouble) = (issues, issues.map(\.line))
        return .json { view.write(to: &$0) }
    }

    /// Reports the most severe cause that any shard finds. A missing shard is also a cause.
    func diagnosis() async throws -> Response {
        let parts: Parts<WhyView> = try await parts(WhyView.self)
        let views: [WhyView] =
            [parts.local] + parts.byShard.sorted { $0.key < $1.key }.map(\.value)
        let causes: [WhyView] = views.filter { !$0.isFine }
        var view: WhyView = causes.first { $0.code != .behind } ?? causes.first ?? parts.local
        if view.isFine, !parts.missing.isEmpty {
            view = WhyView(
                view.subject, .behind,
                detail: "a partition did not respond, so its sites were not checked",
                next: "run: meshctl sites")
        }
        return try .json(view)
    }

    /// Each scope is reported by the shard that a request for its records would reach.
    func scopes() async throws -> Response {
        let resources: Resources = forwarder.resources
        guard try resources.shards.directory.isKnownPerSite(call.name) else {
            return try await forwarder.local(call)
        }
        func site(_ entry: ScopesView.Entry) -> String {
            ShardRequestRouter.site(inScope: entry.scope) ?? resources.ticket.site
        }
        let own: Set<String> = [resources.ticket.site, resources.ticket.defaultSite]
        let parts: Parts<ScopesView> = try await parts(ScopesView.self)
        let scopes: [ScopesView.Entry] =
            parts.local.scopes.filter { own.contains(site($0)) }
            + parts.owned(\.scopes, site: site).filter { !own.contains(site($0)) }
        var response: Response = try .json(
            ScopesView(scopes: scopes.sorted { $0.scope < $1.scope }))
        let stale: [StaleSites] = parts.byShard.values.compactMap(\.stale)
        try response.markStale(
            StaleSites(total: stale.map(\.total).reduce(0, &+), sites: stale.flatMap(\.sites)))
        return response
    }

    func fleetChanges() async throws -> Response {
        let parts = try await parts(FleetChangesView.self)
        var view = parts.local
        view.servers.removeAll { $0.role != "central" }
        view.servers += parts.owned(\.servers, site: \.site).filter { $0.role != "central" }
        view.servers.sort { ($0.site, $0.node) < ($1.site, $1.node) }
        return try .json(view)
    }

    func content() async throws -> Response {
        let parts = try await parts(ContentView.self)
        var view = parts.local
        // A channel for a single site exists only in that site's shard.
        for (_, part) in parts.byShard.sorted(by: { $0.key < $1.key }) {
            let known: Set<String> = Set(view.channels.map(\.channel))
            view.channels += part.channels.filter { !known.contains($0.channel) }
        }
        view.channels = view.channels.map { channel in
            func find(_ part: ContentView) -> ChannelView? {
                part.channels.first { $0.channel == channel.channel }
            }
            var channel = channel
            func servers(_ part: ContentView) -> [ServerContentView] {
                find(part).map { $0.servers + [$0.own] } ?? []
            }
            // Each shard assesses its own servers.
            let centralServers = parts.byShard.sorted { $0.key < $1.key }
                .flatMap { site, part in servers(part).filter { $0.site == site } }
            let siteServers = parts.owned(servers, site: \.site).filter {
                parts.byShard[$0.site] == nil
            }
            let own = (channel.own.site, channel.own.node)
            channel.servers = (centralServers + siteServers).filter { ($0.site, $0.node) != own }
            let releases = parts.byShard.values.compactMap(find).flatMap(\.releases)
            channel.releases = channel.releases.map { Self.countStages(of: $0, in: releases) }
            return channel
        }
        return try .json(view)
    }

    private static func countStages(of release: ReleaseView, in all: [ReleaseView]) -> ReleaseView {
        let others = all.filter { $0.release == release.release }.compactMap(\.stages)
        var release = release
        release.stages = release.stages?.enumerated().map { index, stage in
            var stage = stage
            let counts = others.compactMap { $0.dropFirst(index).first?.servers }
            stage.servers = stage.servers.map { _ in counts.reduce(0, &+) }
            return stage
        }
        return release
    }

    /// The list must be complete, because a key rotation excludes every server that it lacks.
    func certificates() async throws -> Response {
        let parts = try await parts(AllCertificatesView.self)
        try parts.requireComplete()
        let all = parts.byShard.values.flatMap(\.certificates) + parts.local.certificates
        return try .json(AllCertificatesView(certificates: Set(all).sorted()))
    }

    /// Lists the new servers that await approval, at whichever shard each first connected.
    func enrolments() async throws -> Response {
        let parts = try await parts(EnrolmentsView.self)
        var seen: Set<String> = []
        let all = (parts.local.waiting + parts.byShard.values.flatMap(\.waiting))
            .sorted { $0.sinceSeconds > $1.sinceSeconds }
        let waiting = all.filter { seen.insert($0.certificate).inserted }
        return try .json(EnrolmentsView(waiting: waiting))
    }

    func approval() async throws -> Response {
        let parts = try await parts(EnrolledView.self)
        return try .json(parts.local, status: parts.local.isNew ? .created : .ok)
    }
}
