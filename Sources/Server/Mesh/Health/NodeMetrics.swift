// SPDX-License-Identifier: Apache-2.0

package import MeshBasics
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshRules
internal import MeshStore
internal import Synchronization

extension Metric {
    fileprivate static func gauge<Value: Numeric>(
        _ name: String, _ help: String, value: Value?
    ) -> Metric {
        Metric(name, .gauge, help: help, samples: value.map { [Sample($0)] } ?? [])
    }

    fileprivate static func counter(_ name: String, _ help: String, value: Int) -> Metric {
        Metric(name, .counter, help: help, samples: [Sample(value)])
    }
}

extension FleetService {
    package func metrics() async throws -> [Metric] {
        let health = try await HealthSnapshot(sources)
        return await NodeMetrics(sources: sources, health: health).all()
    }
}

/// Builds the Prometheus metrics. Labels are names or constants, never keys or client input.
private struct NodeMetrics {
    let sources: HealthSources
    let health: HealthSnapshot

    private var store: StoreReader { sources.fleet.store }
    private var fleet: FleetSnapshot { health.fleet }

    func all() async -> [Metric] {
        let isReady = await sources.readiness.unreadyReason() == nil
        let events = NodeSnapshot.zeroedCounters.merging(fleet.engineState.counters) { $1 }
        let process: [Metric] = [
            Metric(
                "build_info", .gauge, help: "The version of meshd.",
                samples: [.init(1, ("version", meshVersion))]),
            .gauge(
                "uptime_seconds", "Seconds since the start.", value: sources.clock.uptime.seconds),
            .gauge("ready", "1 if /readyz returns 200.", value: isReady ? 1 : 0),
            Metric(
                "events_total", .counter,
                help: "Anti-entropy, and dropped, refused and late messages and requests.",
                samples: events.sorted { $0.key < $1.key }.map {
                    .init($0.value, ("event", $0.key))
                }),
        ]
        let localHealth = health.assessment.localHealth
        return [
            process, checks(localHealth), replication(), storage(), storeCounters(),
            content(localHealth.channels), sites(),
        ].flatMap { $0 }
    }

    private func checks(_ localHealth: ServerHealth) -> [Metric] {
        let codes: [HealthIssue.Code] =
            ServerReport.HealthCode.all.compactMap(\.code) + HealthIssue.Code.furtherMetrics
        let activeCodes = Set(localHealth.issues.map(\.code))
        let states = HealthCheck.allCases.compactMap { check in
            localHealth[check].map { Metric.Sample($0 == .ok ? 1 : 0, ("check", check.rawValue)) }
        }
        return [
            Metric(
                "trouble", .gauge, help: "1 for each fault of this server.",
                samples: codes.map {
                    .init(activeCodes.contains($0) ? 1 : 0, ("code", $0.rawValue))
                }),
            Metric(
                "check_ok", .gauge, help: "1 for each health check that this server passes.",
                samples: states),
            .gauge(
                "certificate_expiry_timestamp_seconds", "When the TLS certificate expires.",
                value: sources.monitor.certificateExpiry),
        ]
    }

    private func replication() -> [Metric] {
        let snapshot = fleet.engineState
        let syncAges = snapshot.peers.map { snapshot.at.since($0.syncState.lastInSync ?? $0.since) }
        return [
            .gauge("links", "Established links.", value: snapshot.peers.count),
            .gauge(
                "centre_reachable", "1 if this server is central or reaches a central server.",
                value: fleet.isCentreReachable ? 1 : 0),
            .gauge(
                "unsent_records", "Records of this site that the centre has not confirmed.",
                value: fleet.unsent?.count),
            .gauge(
                "unsent_age_seconds", "Seconds that the oldest unsent record has waited.",
                value: fleet.unsent?.age.seconds),
            .gauge(
                "clock_offset_seconds", "How far the peers' clocks are ahead of this host's.",
                value: fleet.medianClockOffset?.seconds),
            .gauge(
                "sync_age_seconds", "The longest time since a linked server was found in sync.",
                value: syncAges.max()?.seconds ?? 0),
            Metric(
                "rejected_total", .counter,
                help: "Data that failed its signature or hash, by sender.",
                samples: health.assessment.facts.rejections.totals.sorted { $0.key < $1.key }.map {
                    .init($0.value, ("sender", $0.key))
                }),
        ]
    }

    private func storage() -> [Metric] {
        let disk = ServerReport.Disk(at: sources.dataDirectory)
        return [
            .gauge("store_bytes", "Size of the database.", value: health.stored.databaseBytes),
            .gauge(
                "store_standbys", "Running standbys of a store in PostgreSQL.",
                value: health.stored.standbys?.running),
            .gauge(
                "backup_age_seconds", "Seconds since the last completed backup of this server.",
                value: health.stored.backup?.age),
            .gauge("disk_free_bytes", "Free space on the data disk.", value: disk?.free),
            .gauge("disk_bytes", "Size of the data disk.", value: disk?.total),
            .counter(
                "store_transactions_total", "Database transactions.",
                value: store.statistics.transactions.load(ordering: .relaxed)),
            .counter(
                "store_refused_jobs_total", "Writes refused because the queue was full.",
                value: store.statistics.refusedJobs.load(ordering: .relaxed)),
            .counter(
                "store_rotten_pages_total", "Database pages that failed their checksum.",
                value: store.pages?.corruptPageCount ?? 0),
        ]
    }

    /// A channel is a series of file releases. One is "open" once it is rolled out to this server.
    private func content(_ channels: [ChannelHealth]) -> [Metric] {
        [
            .gauge("content_channels", "Known content channels.", value: channels.count),
            .gauge(
                "content_channels_behind", "Channels whose latest open release is not served.",
                value: channels.count { !$0.state.isSettled }),
            .gauge(
                "content_channels_failed", "Channels whose release failed here.",
                value: channels.count { $0.state == .failed }),
        ]
    }

    /// Sites behind NAT cannot be scraped, so the centre exposes what they report.
    private func sites() -> [Metric] {
        let sites = health.assessment.sites
        let connectors: [String: [HealthIssue]] = health.assessment.connectorIssues
        func gauge<Value: Numeric>(
            _ name: String, _ help: String, value: (SiteHealth) -> Value?
        ) -> Metric {
            let samples = sites.compactMap { site in
                value(site).map { Metric.Sample($0, ("site", site.site)) }
            }
            return Metric(name, .gauge, help: help, samples: samples)
        }
        let byCode = Dictionary(grouping: sites.flatMap(\.issues), by: \.code)
        let issues: [Metric.Sample] = HealthIssue.Code.allCases
            .filter { $0.check != nil || byCode[$0] != nil }
            .map { Metric.Sample(byCode[$0]?.count ?? 0, ("code", $0.rawValue)) }
        let bySite: [Metric.Sample] = sites.flatMap { site in
            Dictionary(grouping: site.issues, by: \.code.rawValue).sorted { $0.key < $1.key }
                .map { Metric.Sample($0.value.count, ("site", site.site), ("code", $0.key)) }
        }
        return [
            Metric("issues", .gauge, help: "Health issues of all observed sites.", samples: issues),
            Metric(
                "site_issues", .gauge,
                help: "Health issues of a site by code; absent if there is none.", samples: bySite),
            gauge("site_servers", "Servers of a site.") { $0.servers.count },
            gauge("site_servers_alive", "Reachable servers of a site.") { $0.aliveCount },
            gauge("site_trouble", "Health issues of a site.") { $0.issues.count },
            gauge("site_connector_issues", "Health issues of an online site's connectors.") {
                connectors[$0.site, default: []].count
            },
            gauge("site_incidents", "Open incidents of a site.") {
                health.stored.incidents.issues[$0.site, default: []].compactMap {
                    $0.number(.count)
                }.reduce(0, +)
            },
            gauge("site_versions", "Different meshd versions at a site.") { $0.versions.count },
            gauge("site_behind_records", "Most records that a site's server lacks.") {
                $0.lag?.count
            },
            gauge("site_unsent_records", "Unsent records that a site last reported.") {
                $0.unsent?.count
            },
            gauge("site_unsent_age_seconds", "Age of the oldest of them.") { site in
                site.unsent.map { $0.seconds ?? 0 }
            },
            gauge(
                "site_certificate_expiry_timestamp_seconds",
                "When the first TLS certificate of a site expires."
            ) { $0.certificateExpiry },
        ]
    }

    private func storeCounters() -> [Metric] {
        let counts = store.statistics.counts
        let all: [(name: String, help: String, count: Int)] = [
            ("store_records_written_total", "Records written by clients here.", counts.written),
            ("store_records_ingested_total", "Records received from peers.", counts.ingested),
            ("store_signatures_total", "Commits signed.", counts.signatures),
            ("store_verifications_total", "Commit signatures verified.", counts.verifications),
            ("store_damaged_total", "Records found corrupt.", counts.corrupt),
            ("store_forks_total", "Conflicting commits of one author.", counts.forks),
            (
                "store_records_revoked_total", "Records discarded by a revocation.",
                counts.recordsRevoked
            ),
            (
                "store_records_restored_total", "Records restored by a revocation.",
                counts.recordsRestored
            ),
            (
                "undo_dropped_total", "Superseded records that a revocation can no longer restore.",
                counts.supersededTrimmed
            ),
            // A server can have several logs from earlier runs. A "seal" is a commit that lists
            // where they end, so that they can be deleted.
            (
                "store_seals_total", "Lineages of earlier starts that were sealed.",
                counts.lineageSummaries
            ),
            ("store_logs_forgotten_total", "Sealed logs that were deleted.", counts.logsRemoved),
            (
                "store_rewritten_total", "Records written again after losing a fork.",
                counts.rewritten
            ),
            (
                "store_signed_again_total",
                "Corrupt commits of this server that were rebuilt and signed again.",
                counts.commitsRebuilt
            ),
            (
                "store_waiting_total", "Commits that waited for a dependency.",
                counts.commitsDeferred
            ),
        ]
        return all.map { .counter($0.name, $0.help, value: $0.count) } + reconciliationCounters()
    }

    private func reconciliationCounters() -> [Metric] {
        let counts = store.statistics.counts
        let all: [(name: String, help: String, count: Int)] = [
            // "Rights" are the amount by which one server may decrement a bounded counter.
            (
                "store_transfers_total", "Transfers of counter rights to another server.",
                counts.rightsTransfers
            ),
            (
                "store_transfers_refused_total", "Refused requests for counter rights.",
                counts.transfersRefused
            ),
            (
                "store_losers_dropped_total",
                "Commits that lost a fork and were dropped before their author received them.",
                counts.losingCommitsDropped
            ),
            (
                "store_contexts_cut_total", "Writes whose causal context was truncated.",
                counts.contextsTruncated
            ),
            (
                "store_retries_reconciled_total", "Duplicate writes that were corrected.",
                counts.retriesReconciled
            ),
            (
                "store_retries_unverified_total",
                "Writes that arrived too late to be checked for duplicates.",
                counts.retriesUnverified
            ),
            ("store_purged_total", "Rows removed by retention or an erasure.", counts.purged),
            (
                "store_purged_refused_total", "Purged records that a peer sent again.",
                counts.purgedOnArrival
            ),
        ]
        return all.map { .counter($0.name, $0.help, value: $0.count) }
    }
}
