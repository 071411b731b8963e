// SPDX-License-Identifier: Apache-2.0

/// Decides whether a server works after the installer has restarted it.
package struct StartWatch: Sendable {
    package enum Observation: Sendable {
        /// The service manager has given up.
        case stopped
        case unready(String)
        case ready(reachesCentre: Bool, issues: Set<String> = [])
    }

    private static let restartsMax: Int = 3
    /// This includes a migration of the database.
    private static let timeout: Duration = .seconds(600)

    private let issuesBefore: Set<String>
    private var awaitsCentre: Bool
    private var restarts: Int = 0
    private var readySince: Duration?

    /// - Parameter issuesBefore: nil if they are unknown, so that no issue counts as new.
    package init(needsCentre: Bool, issuesBefore: Set<String>? = nil) {
        awaitsCentre = needsCentre
        self.issuesBefore = issuesBefore ?? StepVerdict.clientIssues
    }

    /// Returns nil until the outcome is known.
    ///
    /// - Parameter restarts: how often the service manager has started the server again.
    package mutating func observe(
        _ observation: Observation, restarts: Int, after elapsed: Duration
    ) -> Installation.Outcome? {
        guard restarts < Self.restartsMax else { return .exits }
        if restarts != self.restarts { readySince = nil }
        self.restarts = restarts
        let isLate: Bool = elapsed >= Self.timeout
        switch observation {
        case .stopped: return .exits
        case .unready(let reason):
            readySince = nil
            return isLate ? .unhealthy(reason) : nil
        case .ready(let reachesCentre, let issues):
            let since: Duration = readySince ?? elapsed
            readySince = since
            if reachesCentre { awaitsCentre = false }
            let verdict = StepVerdict(
                isRunning: elapsed - since >= StepVerdict.observationTime,
                isReporting: !awaitsCentre, issues: issues, before: issuesBefore)
            switch verdict {
            case .succeeded: return .healthy
            case .pending: return nil
            case .postponed: return isLate ? .offline : nil
            case .failed(let issue): return .unhealthy("it has the new issue \(issue)")
            }
        }
    }
}
