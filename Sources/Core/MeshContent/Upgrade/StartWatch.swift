// SPDX-License-Identifier: Apache-2.0

/// Decides whether a server works after the installer has restarted it.
package struct StartWatch: Sendable {
    package enum Observation: Sendable {
        /// The service manager has given up.
        case stopped
        case unready(String)
        case ready(reachesCentre: Bool)
    }

    private static let restartsMax: Int = 3
    private static let steadyTime: Duration = .seconds(30)
    /// This includes a migration of the database.
    private static let timeout: Duration = .seconds(600)

    private var awaitsCentre: Bool
    private var restarts: Int = 0
    private var readySince: Duration?

    package init(needsCentre: Bool) { awaitsCentre = needsCentre }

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
        case .ready(let reachesCentre):
            let since: Duration = readySince ?? elapsed
            readySince = since
            if reachesCentre { awaitsCentre = false }
            if awaitsCentre { return isLate ? .unhealthy("it does not reach the centre") : nil }
            return elapsed - since >= Self.steadyTime ? .healthy : nil
        }
    }
}
