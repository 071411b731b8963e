// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// What monitoring reads of a server, and of the sites that it hears of.
///
/// Labels come from closed sets and from the names of sites, never from keys or from what apps
/// send.
extension Routes {
    func metrics() async throws -> String {
        let snapshot = await node.snapshot()
        var text = MetricsText()
        text.begin("build_info", .gauge, help: "The program's version.")
        text.add(1, ["version": meshVersion])
        text.add(
            "uptime_seconds", .gauge, help: "Seconds since the start.", value: node.uptime.seconds)
        let isReady = await node.obstacle() == nil
        text.add(
            "ready", .gauge, help: "1 where apps are served well here.", value: isReady ? 1 : 0)
        addTrouble(snapshot, to: &text)
        try addStore(to: &text)
        addRequests(to: &text)
        try await addContent(to: &text)
        addSites(try await sites().sites, to: &text)
        text.begin("events_total", .counter, help: "What was dropped, refused or late.")
        let all = NodeSnapshot.zeros.merging(snapshot.counters) { $1 }
        for (name, count) in all.sorted(by: { $0.key < $1.key }) {
            text.add(count, ["event": name])
        }
        return text.text
    }

    /// What is wrong with this server, by the words of the article `ServerReports`.
    private func addTrouble(_ snapshot: NodeSnapshot, to text: inout MetricsText) {
        let troubles = snapshot.reports.own?.report.content.troubles ?? []
        text.begin("trouble", .gauge, help: "1 for what is wrong with this server.")
        for trouble in ServerReport.Trouble.all {
            text.add(troubles.contains(trouble) ? 1 : 0, ["code": trouble.name])
        }
        text.add(store.isRevoked(node.certificate) ? 1 : 0, ["code": "revoked"])
        text.add("links", .gauge, help: "Links that stand.", value: snapshot.peers.count)
        if let offset = Diagnosis.medianOffset(snapshot) {
            text.add(
                "clock_offset_seconds", .gauge,
                help: "How far the peers' clocks are before this host's.",
                value: offset.seconds)
        }
        let proofs = snapshot.peers.map { peer in
            let inStep = snapshot.exchanges[peer.certificate.node]?.inStep
            return snapshot.at.since(inStep ?? peer.since).seconds
        }
        text.add(
            "sync_age_seconds", .gauge,
            help:
                "Seconds since each linked server was proven to hold what this one holds: the most.",
            value: proofs.max() ?? 0)
    }

    private func addStore(to text: inout MetricsText) throws {
        let statistics = store.statistics
        text.add(
            "store_bytes", .gauge, help: "Bytes of the database.", value: try store.diskBytes())
        if let disk = node.disk {
            text.add(
                "disk_free_bytes", .gauge, help: "Bytes that are free there.", value: disk.free)
            text.add("disk_bytes", .gauge, help: "Bytes of its disk.", value: disk.total)
        }
        text.add(
            "store_transactions_total", .counter, help: "Transactions on disk.",
            value: statistics.transactions.load(ordering: .relaxed))
        text.add(
            "store_refused_jobs_total", .counter, help: "Writes refused because too many waited.",
            value: statistics.refusedJobs.load(ordering: .relaxed))
        text.add(
            "store_rotten_pages_total", .counter,
            help: "Pages of the database that were read and are not what was written there.",
            value: node.store.rottenPageCount)
        for (name, help, count) in Self.counted(statistics.counts) {
            text.add(name, .counter, help: help, value: count)
        }
    }

    private func addRequests(to text: inout MetricsText) {
        let counts = meter.all
        text.begin("http_requests_total", .counter, help: "Answers of the API by their status.")
        for (index, count) in counts.classes.enumerated() {
            text.add(count, ["class": "\(index + 1)xx"])
        }
        text.begin(
            "http_request_seconds", .histogram,
            help: "Seconds from a request's head to the beginning of its answer.")
        var sum: UInt64 = 0
        for (index, count) in counts.times.enumerated() {
            sum &+= count
            let bound = index < RequestMeter.bounds.count ? "\(RequestMeter.bounds[index])" : "+Inf"
            text.add(sum, ["le": bound], suffix: "_bucket")
        }
        text.add(counts.seconds, suffix: "_sum")
        text.add(sum, suffix: "_count")
    }

    private func addContent(to text: inout MetricsText) async throws {
        let content = try await node.content.report().map(\.own)
        text.add("content_channels", .gauge, help: "Channels known here.", value: content.count)
        text.add(
            "content_channels_behind", .gauge,
            help: "Channels whose latest open release is not served.",
            value: content.count { $0.phase != .active && $0.phase != .held })
        text.add(
            "content_channels_failed", .gauge, help: "Channels whose release failed here.",
            value: content.count(where: \.phase.isFailure))
    }

    /// A site behind a router that translates addresses cannot be scraped; what its servers say of
    /// themselves reaches the centre over the mesh.
    private func addSites(_ sites: [SiteView], to text: inout MetricsText) {
        text.begin("site_servers", .gauge, help: "Servers of a site.")
        for site in sites { text.add(site.servers, ["site": site.site]) }
        text.begin("site_servers_alive", .gauge, help: "Servers of a site that are there.")
        for site in sites { text.add(site.alive, ["site": site.site]) }
        text.begin(
            "site_trouble", .gauge, help: "What is wrong at a site; 'meshctl sites' names it.")
        for site in sites { text.add(site.trouble.count, ["site": site.site]) }
        text.begin("site_versions", .gauge, help: "Versions of the program that run at a site.")
        for site in sites { text.add(site.versions.count, ["site": site.site]) }
        text.begin(
            "site_behind_records", .gauge,
            help: "Records that a server of a site lacks; nothing where that is not known.")
        for site in sites {
            if let behind = site.behind { text.add(behind, ["site": site.site]) }
        }
    }

    /// What the rules count, by metric, with its help.
    private static func counted(
        _ counts: RuleCounts
    ) -> [(name: String, help: String, count: Int)] {
        [
            ("store_records_written_total", "Records written by apps here.", counts.written),
            ("store_records_ingested_total", "Records taken from peers.", counts.ingested),
            ("store_signatures_total", "Commits signed.", counts.signatures),
            (
                "store_verifications_total", "Commits whose signature was verified.",
                counts.verifications
            ),
            ("store_damaged_total", "Records found damaged.", counts.damaged),
            ("store_forks_total", "Places where an author wrote two things.", counts.forks),
            (
                "store_records_revoked_total", "Records taken away past a revocation's cut.",
                counts.recordsRevoked
            ),
            (
                "store_records_restored_total",
                "Records brought back that such records had superseded.",
                counts.recordsRestored
            ),
            (
                "undo_dropped_total",
                "Superseded records that are no longer kept for a revocation.",
                counts.undoDropped
            ),
            ("store_seals_total", "Lineages of earlier starts that were sealed.", counts.sealed),
            ("store_logs_forgotten_total", "Sealed logs that were deleted.", counts.logsForgotten),
            (
                "store_rewritten_total",
                "Records written again that had lost their place to a copy of this node.",
                counts.rewritten
            ),
            (
                "store_signed_again_total",
                "Commits of this node that had rotted, and were put together and signed again.",
                counts.signedAgain
            ),
            (
                "store_waiting_total", "Commits that came before what they name, and waited.",
                counts.waiting
            ),
            (
                "store_transfers_total",
                "Times that a neighbour was given rights to take from a counter.",
                counts.transferred
            ),
            (
                "store_transfers_refused_total",
                "Times that a neighbour asked for such rights and was given none.",
                counts.transfersRefused
            ),
            (
                "store_losers_dropped_total",
                "Commits that lost their place and were let go before their author had them back.",
                counts.losersDropped
            ),
            (
                "store_contexts_cut_total",
                "Writes to keys with more writers than a context names.",
                counts.contextsCut
            ),
        ]
    }
}
