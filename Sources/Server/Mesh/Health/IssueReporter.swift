// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust

/// Assesses this server periodically, and gives the engine the issues to gossip to its peers.
struct IssueReporter: Sendable {
    private static let interval: Duration = .seconds(5)

    let sources: HealthSources

    func run() async {
        while !Task.isCancelled {
            sources.fleet.engine.post(.maintenance(.issues(await issues())))
            sources.monitor.record(unready: await sources.readiness.unreadyReason())
            try? await sources.clock.sleep(for: Self.interval, tolerance: .seconds(1))
        }
    }

    private func issues() async -> [ReportedIssue] {
        let (stored, content) = await sources.monitor.refresh()
        let ticket: Ticket = sources.fleet.store.fleetConfig.certificate.ticket
        // Other sites have no bearing on this server's health, and a centre has thousands.
        let siteAndCentre: [Certificate] = stored.certificates.filter {
            $0.ticket.isCentral || $0.ticket.site == ticket.site
        }
        let health = await HealthSnapshot(
            sources, stored: stored, contentState: content, certificates: siteAndCentre)
        let issues = IssueReport.issues(of: health.assessment, uptime: sources.clock.uptime)
        // No server shows the issues of the only central one, but its own stage's hold reads these.
        let isOnlyCentre: Bool = ticket.isCentral && siteAndCentre.count < 2
        return issues.filter { !isOnlyCentre || StepVerdict.clientIssues.contains($0.code) }
    }
}
