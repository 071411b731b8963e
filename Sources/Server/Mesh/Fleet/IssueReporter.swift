// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshHealth
internal import MeshMembership
internal import MeshStore
internal import MeshTrust

/// Assesses this server periodically, and gives the engine the issues to gossip to its peers.
struct IssueReporter: Sendable {
    private static let interval: Duration = .seconds(5)

    let surveyor: HealthSurveyor
    let readiness: ReadinessCheck

    func run() async {
        while !Task.isCancelled {
            surveyor.fleet.engine.post(.maintenance(.issues(await issues())))
            surveyor.monitor.note(unready: await readiness.unreadyReason())
            try? await Task.sleep(for: Self.interval, tolerance: .seconds(1))
        }
    }

    private func issues() async -> [ReportedIssue] {
        let (stored, content) = await surveyor.monitor.refresh()
        let own: Ticket = surveyor.fleet.store.fleet.certificate.ticket
        // Other sites have no bearing on this server's health, and a centre has thousands.
        let near: [Certificate] = stored.certificates.filter {
            $0.ticket.isCentral || $0.ticket.site == own.site
        }
        // Only other central servers show a central server's issues, so a lone one has no audience.
        if own.isCentral, near.count < 2 { return [] }
        let survey: HealthSurvey = await HealthSurvey(
            surveyor, stored: stored, current: content, certificates: near)
        return IssueReport.issues(of: survey.assessment, uptime: surveyor.clock.uptime)
    }
}
