// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// Sends one request to every partition, and merges the responses into one for the whole fleet.
struct Gathering: Sendable {
    /// The responses to one request.
    struct Parts<View: Sendable> {
        /// This server's.
        let local: View
        let byPartition: [String: View]
        let missing: [MissingRange]
        let map: PartitionMap

        /// The items of all partitions, each from the owner of its site only.
        func owned<Item>(_ items: (View) -> [Item], site: (Item) -> String) -> [Item] {
            byPartition.sorted { $0.key < $1.key }.flatMap { partition, view in
                items(view).filter { map.share(of: site($0)).owner == partition }
            }
        }

        /// For the member `missing` of a response.
        var gaps: [MissingRange]? { missing.isEmpty ? nil : missing }

        /// Adds the headers of a partial response, if it is one.
        func marking(_ response: Response) -> Response {
            var response = response
            guard !missing.isEmpty else { return response }
            response.markPartial(
                missing: missing.map(\.range), missing.map(\.message).joined(separator: "; "))
            return response
        }

        /// For a response that would be harmful if it were incomplete.
        func requireComplete() throws {
            if let gap = missing.first { throw Problem(.partitionUnavailable, gap.message) }
        }
    }

    private static let siteStates = ["dark", "partly", "troubled", "behind", "unknown", "well"]

    let call: Call
    let forwarding: Forwarding

    /// Asks this server first, so that a bad request fails as it does without partitions.
    func parts<View: Decodable & Sendable>(_ type: View.Type) async throws -> Parts<View> {
        let partitions = forwarding.resources.partitions
        let local: View = try await forwarding.local(call).decoded()
        let (values, missing) = await partitions.gather { partition in
            partition == partitions.home
                ? local : try await forwarding.response(to: call, from: partition).decoded()
        }
        return Parts(local: local, byPartition: values, missing: missing, map: partitions.map)
    }

    func sites() async throws -> Response {
        let parts = try await parts(SitesView.self)
        let central = Set(parts.map.partitions.map(\.site))
        func rank(_ site: SiteView) -> (Int, String) {
            (Self.siteStates.firstIndex(of: site.state.rawValue) ?? 0, site.site)
        }
        var view = parts.local
        view.sites.removeAll { !central.contains($0.site) }
        view.sites += parts.owned(\.sites, site: \.site).filter { !central.contains($0.site) }
        view.sites.sort { rank($0) < rank($1) }
        view.missing = parts.gaps
        return parts.marking(.json { view.write(to: &$0) })
    }

    func peers() async throws -> Response {
        let parts = try await parts(PeersView.self)
        var view = parts.local
        view.peers.removeAll { $0.role != "central" }
        view.peers += parts.owned(\.peers, site: \.site).filter { $0.role != "central" }
        view.peers.sort { ($0.site, $0.node, $0.id) < ($1.site, $1.node, $1.id) }
        var issues = view.issues ?? []
        for (_, part) in parts.byPartition.sorted(by: { $0.key < $1.key }) {
            let known = Set(issues.map { [$0.code, $0.subject] })
            issues += (part.issues ?? []).filter { !known.contains([$0.code, $0.subject]) }
        }
        (view.issues, view.trouble, view.missing) = (issues, issues.map(\.line), parts.gaps)
        return parts.marking(.json { view.write(to: &$0) })
    }

    /// The gravest cause speaks for the fleet. A partition that does not respond is a cause too.
    func diagnosis() async throws -> Response {
        let parts: Parts<WhyView> = try await parts(WhyView.self)
        let views: [WhyView] =
            [parts.local] + parts.byPartition.sorted { $0.key < $1.key }.map(\.value)
        let causes: [WhyView] = views.filter { !$0.isFine }
        var view: WhyView = causes.first { $0.code != .behind } ?? causes.first ?? parts.local
        if view.isFine, !parts.missing.isEmpty {
            view = WhyView(
                view.subject, .behind,
                detail: "a partition did not respond, so its sites were not checked",
                next: "run: meshctl sites")
        }
        return parts.marking(try .json(view))
    }

    func fleetChanges() async throws -> Response {
        let parts = try await parts(FleetChangesView.self)
        var view = parts.local
        view.servers.removeAll { $0.role != "central" }
        view.servers += parts.owned(\.servers, site: \.site).filter { $0.role != "central" }
        view.servers.sort { ($0.site, $0.node) < ($1.site, $1.node) }
        view.missing = parts.gaps
        return parts.marking(try .json(view))
    }

    func content() async throws -> Response {
        let parts = try await parts(ContentView.self)
        var view = parts.local
        view.channels = view.channels.map { channel in
            func find(_ part: ContentView) -> ChannelView? {
                part.channels.first { $0.channel == channel.channel }
            }
            var channel = channel
            func lines(_ part: ContentView) -> [ServerContentView] {
                find(part).map { $0.servers + [$0.own] } ?? []
            }
            // Each partition assesses its own servers.
            let ofPartitions = parts.byPartition.sorted { $0.key < $1.key }
                .flatMap { site, part in lines(part).filter { $0.site == site } }
            let ofSites = parts.owned(lines, site: \.site).filter {
                parts.byPartition[$0.site] == nil
            }
            let own = (channel.own.site, channel.own.node)
            channel.servers = (ofPartitions + ofSites).filter { ($0.site, $0.node) != own }
            let releases = parts.byPartition.values.compactMap(find).flatMap(\.releases)
            channel.releases = channel.releases.map { Self.countStages(of: $0, in: releases) }
            return channel
        }
        view.missing = parts.gaps
        return parts.marking(try .json(view))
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

    /// A key rotation excludes every server that this list lacks.
    func certificates() async throws -> Response {
        let parts = try await parts(AllCertificatesView.self)
        try parts.requireComplete()
        let all = parts.byPartition.values.flatMap(\.certificates) + parts.local.certificates
        return try .json(AllCertificatesView(certificates: Set(all).sorted()))
    }

    /// A server waits for approval at its seed, whichever partition that is.
    func enrolments() async throws -> Response {
        let parts = try await parts(EnrolmentsView.self)
        var seen: Set<String> = []
        let all = (parts.local.waiting + parts.byPartition.values.flatMap(\.waiting))
            .sorted { $0.sinceSeconds > $1.sinceSeconds }
        let waiting = all.filter { seen.insert($0.certificate).inserted }
        return parts.marking(try .json(EnrolmentsView(waiting: waiting)))
    }

    func approval() async throws -> Response {
        let parts = try await parts(EnrolledView.self)
        return parts.marking(try .json(parts.local, status: parts.local.isNew ? .created : .ok))
    }
}
