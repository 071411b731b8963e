// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust
internal import Synchronization

private final class HealthMonitorState: Sendable {
    fileprivate let stored = LastKnown(StoredFacts())
    fileprivate let scopes = LastKnown<[(scope: Scope, records: Int)]>([])
    fileprivate let content = LastKnown(HealthMonitor.Content())
    fileprivate let certificateExpiry = Mutex<UInt64?>(nil)
    fileprivate let unready = Mutex<(reason: String, since: Instant)?>(nil)
    /// A hung read must not take one of the threads that answer requests.
    fileprivate let queue = DispatchQueue(label: "mesh.health")
}

/// Reads the health facts that are on disk. While the disk hangs, it supplies the last known facts.
package struct HealthMonitor: Sendable {
    /// The state of published files, and the history that shows whether a download has stalled.
    struct Content: Sendable {
        var overview: ContentOverview?
        var rollouts = ContentWatch()
        var downloadWaits: DownloadWaitLog = DownloadWaitLog()
    }

    /// Hashing a large release keeps the content queue busy for longer than a check may take.
    private static let contentTimeout = Duration.seconds(3)

    let store: StoreReader
    let contentService: ContentService
    let engine: EngineHandle
    let clock: any NodeClock
    let backups: BackupLog
    private let state = HealthMonitorState()

    /// Rereads the facts. If that fails or hangs, it returns the last known ones without an error.
    func refresh() async -> (StoredFacts, Content) {
        let stored: StoredFacts = await refreshStored()
        await state.content.result(read: readContent) {
            try await waitForStall(orAfter: Self.contentTimeout)
        }
        return (stored, state.content.last)
    }

    func refreshStored() async -> StoredFacts {
        await state.stored.result(read: readStored) { try await waitForStall() }
        return state.stored.last
    }

    var unready: (reason: String, since: Instant)? { state.unready.withLock { $0 } }

    func record(unready reason: String?) {
        let since: Instant = unready?.since ?? clock.now
        state.unready.withLock { $0 = reason.map { ($0, since) } }
    }

    func stored() async throws -> StoredFacts {
        try await state.stored.value(read: readStored) { try await waitForStall() }
    }

    func scopes() async throws -> [(scope: Scope, records: Int)] {
        try await state.scopes.value { _ in
            try await state.queue.perform {
                try store.scopes().map { ($0, try store.liveCount(in: $0)) }
            }
        } giveUp: {
            try await waitForStall()
        }
    }

    /// - Parameter waitsIfBusy: whether to wait without a timeout unless the disk is stalled.
    func content(waitsIfBusy: Bool) async throws -> Content {
        try await state.content.value(read: readContent) {
            try await waitForStall(orAfter: waitsIfBusy ? nil : Self.contentTimeout)
        }
    }

    /// When the API's certificate expires, in seconds since 1970; nil without TLS.
    var certificateExpiry: UInt64? { state.certificateExpiry.withLock { $0 } }

    package func record(certificateExpiry time: UInt64) {
        guard time != certificateExpiry else { return }
        state.certificateExpiry.withLock { $0 = time }
        engine.post(.maintenance(.certificateExpiry(time)))
    }

    func hasExpiredCertificate() async -> Bool {
        guard let expiry = certificateExpiry, expiry < clock.wallMilliseconds / 1000 else {
            return false
        }
        // Confirm with the engine's health report, which corrects for a wrong clock on this host.
        return await reports(.certificateExpired)
    }

    private var readStored: LastKnown<StoredFacts>.Read {
        { last in
            let needsReports: Bool =
                store.identity.certificate.ticket.isCentral && last.backup?.age == nil
            let reports: ReportTable? = needsReports ? await engine.snapshot().reports : nil
            return try await state.queue.perform {
                var facts = try StoredFacts(store, after: last)
                facts.connectors.step(in: store, servers: facts.certificates, clock: clock)
                let backedUp: [Certificate] = facts.certificates.filter {
                    reports?.all[$0.node]?.report.content.isBackupOverdue == false
                }
                // A corrupt record of the last backup must not hide the other facts.
                facts.backup =
                    store.attempt("read the time of the last backup") {
                        try backups.status(backedUp: backedUp)
                    } ?? last.backup
                if facts.backup?.isOverdue != last.backup?.isOverdue {
                    engine.post(.maintenance(.backupOverdue(facts.backup?.isOverdue)))
                }
                // Stranded rights are an unavailable server's part of a bounded counter.
                store.attempt("look for stranded stock") {
                    try facts.strandedRights.step(in: store, now: clock.now)
                }
                return facts
            }
        }
    }

    private var readContent: LastKnown<Content>.Read {
        { last in
            let overview = try await contentService.overview()
            let channels = overview.channels.map {
                ContentWatch.Channel($0, own: overview.own.node)
            }
            var watch = last.rollouts
            watch.observe(channels, localTime: overview.localTime, now: clock.now)
            if channels.isEmpty { return Content(overview: overview, rollouts: watch) }
            let waits: DownloadWaitLog = await state.queue.perform {
                var waits: DownloadWaitLog = last.downloadWaits
                store.attempt("note the wait for content.hours") {
                    try waits.update(overview, in: store)
                }
                return waits
            }
            return Content(overview: overview, rollouts: watch, downloadWaits: waits)
        }
    }

    private func waitForStall(orAfter timeout: Duration? = nil) async throws {
        let began: Duration = clock.uptime
        repeat {
            try await clock.sleep(for: .milliseconds(250))
            if let timeout, clock.uptime - began >= timeout { return }
        } while await !reports(.diskStalled)
    }

    private func reports(_ code: ServerReport.HealthCode) async -> Bool {
        await engine.snapshot().reports.own?.report.content.healthCodes.contains(code) == true
    }
}

extension ContentWatch.Channel {
    fileprivate init(_ report: ChannelReport, own: NodeID) {
        var statuses = [own: report.own]
        for other in report.others { statuses[other.node] = other.status }
        let releases = report.releases.map { entry -> (release: Release, openStages: Set<Int>) in
            let opened = entry.openedStages.indices.filter { entry.openedStages[$0] }
            return (entry.release, Set(entry.isHalted ? [] : opened).union([0]))
        }
        self.init(report.channel, releases: releases, statuses: statuses)
    }
}
