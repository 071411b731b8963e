// SPDX-License-Identifier: Apache-2.0

package import MeshEngine
package import MeshMembership

/// The assessment of a site, which follows from those of its servers.
package struct SiteHealth: Sendable {
    /// The state of a site, the worst first. Raw values are part of the API.
    ///
    /// - `dark`: offline, as all of its servers are unreachable.
    /// - `partly`: partly offline, as some are.
    /// - `troubled`: online, but with a fault, or with nothing but a warning.
    /// - `behind`: replication has stalled.
    /// - `unknown`: recent evidence is missing.
    /// - `well`: healthy.
    package enum Verdict: String, CaseIterable, Sendable {
        case dark, partly, troubled, behind, unknown, well
    }

    package let site: String
    /// Its members, by name.
    package let servers: [ObservedServer]
    /// The most urgent first.
    package let issues: [HealthIssue]
    package let verdict: Verdict
    /// How long it has been wholly or partly offline; nil if it is online.
    package let outageDuration: Duration?

    /// - Parameter extraIssues: issues beyond those in `members`, such as a failing connector or a
    ///   new server that awaits approval.
    init(_ site: String, _ members: [ServerHealth], extraIssues: [HealthIssue]) {
        self.site = site
        let members = members.sorted { $0.status.name < $1.status.name }
        servers = members.map(\.status)
        var all = (members.flatMap(\.issues) + extraIssues).sorted { $0.code.kind < $1.code.kind }
        let unreachable = servers.filter { $0.state == .away }
        // A site without servers is offline only if its last server was revoked (`siteVacant`).
        let wasDecommissioned: Bool = servers.isEmpty && !all.contains { $0.code == .siteVacant }
        if unreachable.count == servers.count, !wasDecommissioned {
            (verdict, outageDuration) = (.dark, unreachable.compactMap(\.inStateFor).min())
            // Report the outage once, but keep the issues that say why a server is unreachable.
            let first = all.first
            all.removeAll { $0.code == .away && $0.text(.reason) == nil && $0 != first }
        } else if !unreachable.isEmpty {
            (verdict, outageDuration) = (.partly, unreachable.compactMap(\.inStateFor).max())
        } else {
            outageDuration = nil
            verdict =
                switch all.first?.code.kind {
                case .outage, .fault, .warning: .troubled
                case .stall: .behind
                case .uncertainty: .unknown
                case nil: .well
                }
        }
        issues = all
    }

    package var aliveCount: Int { servers.count { $0.state == .alive } }

    package var versions: [String] {
        Set(servers.compactMap(\.report?.softwareVersion)).filter { !$0.isEmpty }.sorted()
    }

    /// When the first TLS certificate of its servers expires, in seconds since 1970.
    package var certificateExpiry: UInt64? { servers.compactMap(\.report?.certificateExpiry).min() }

    package var lag: RecordLag? {
        let all = servers.map(\.lag)
        guard !all.contains(nil) else { return nil }
        return all.compactMap(\.self).max { $0.count < $1.count }
    }

    package var unsent: PendingRecords? {
        let all = servers.compactMap(\.unsent)
        guard let count = all.map(\.count).max(), let age = all.map(\.age).max() else { return nil }
        // A server that has not reported may hold records of which the others know nothing.
        guard count > 0 || all.count == servers.count else { return nil }
        return PendingRecords(count: count, age: age)
    }
}
