// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshMembership

/// The status that a connector reports, and for how long this server has observed it. A connector
/// is a source or sink with which `meshbridge` links the mesh to an external system.
package struct ConnectorFacts: Sendable {
    /// A failure or a silence is an issue after this long.
    static let gracePeriod = Duration.seconds(60)

    /// `SITE/BRIDGE/CONNECTOR`.
    package let name: String
    package let statusNamespace: String
    /// The problems that `meshctl bridge status` shows.
    package var problems: [HealthIssue.Code] = []
    package var silentFor = Duration.zero
    package var failingFor = Duration.zero
    package var deadLetters: Int = 0
    package var deliveredNamespaces: [String] = []

    package init(name: String, statusNamespace: String) {
        (self.name, self.statusNamespace) = (name, statusNamespace)
    }

    /// - Parameter isCurrent: whether the site's replication is up to date. Otherwise a connector
    ///   may only seem silent.
    func issues(isCurrent: Bool) -> [HealthIssue] {
        problems.compactMap { code in
            var issue = HealthIssue(code, name, with: [.namespace: .text(statusNamespace)])
            switch code {
            case .connectorSilent:
                guard isCurrent else { return nil }
                issue.parameters[.seconds] = .seconds(silentFor)
            case .connectorFailing:
                guard failingFor >= Self.gracePeriod else { return nil }
                issue.parameters[.seconds] = .seconds(failingFor)
            case .connectorDeadLetters: issue.parameters[.count] = .count(deadLetters)
            default: break
            }
            return issue
        }
    }
}

extension HealthFacts {
    /// The issues of the connectors, by site. A site that is offline has none.
    func connectorIssues(
        where isIncluded: (ConnectorFacts) -> Bool = { _ in true }
    ) -> [String: [HealthIssue]] {
        guard !connectors.isEmpty else { return [:] }
        var isCurrent: [String: Bool] = [thisServer.status.site: true]
        for server in peers.lazy.map(\.status)
        where server.state == .alive && isCurrent[server.site] != true {
            isCurrent[server.site] =
                server.inStateFor ?? .zero >= ConnectorFacts.gracePeriod
                && !server.healthCodes.contains(.unsent)
        }
        var issues: [String: [HealthIssue]] = [:]
        for (site, all) in connectors {
            guard let isCurrent = isCurrent[site] else { continue }
            issues[site] = all.filter(isIncluded).flatMap { $0.issues(isCurrent: isCurrent) }
        }
        return issues
    }
}
