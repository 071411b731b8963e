// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides when a new or restored server may trust its access data, such as API tokens.
///
/// While records are missing, a valid token may look unknown and a revoked token may look valid.
/// Clients treat a denial as final, so the server denies access only if `isComplete` is true.
/// Granting access requires only the weaker condition `isUsable`.
///
/// The parameter `rebuildLosses` describes the records lost when a corrupt database was rebuilt.
package struct CatchUp: Sendable {
    /// How long after its start a server with old data waits for an anti-entropy round.
    package static let gracePeriod = Duration.seconds(10)

    /// What is known about a scope since the start.
    package enum Finding: Sendable {
        case unknown
        /// A peer stores different records.
        case differs
        /// A peer stored the same, or no other server can store the scope.
        case confirmed
    }

    /// Whether the database is new or restored, and has not caught up with a peer since.
    package var isNewOrRestored = false
    /// Whether the database began without replicated data, so that it holds nothing outdated.
    package var startedEmpty = false
    private var findings: [Scope: Finding] = [:]

    package init() {}

    /// A confirmation is final, so later findings are ignored.
    package mutating func record(_ finding: Finding, of scope: Scope) {
        if findings[scope] != .confirmed { findings[scope] = finding }
    }

    /// Adds what a new or restored database may lack to what rebuilds have lost.
    package func missing(given rebuildLosses: MissingRecords) -> MissingRecords {
        var missing = rebuildLosses
        if isNewOrRestored { missing.isExtentUnknown = true }
        return missing
    }

    /// Whether a record that is absent from a scope can be reported as not existing.
    package func isComplete(_ scope: Scope, given rebuildLosses: MissingRecords) -> Bool {
        !missing(given: rebuildLosses).mayAffect(scope) || findings[scope] == .confirmed
    }

    /// Whether a scope may be used to grant access. Merely stale data is accepted after the grace
    /// period, because servers must work offline. Data that is known to lack records is not.
    package func isUsable(_ scope: Scope, given rebuildLosses: MissingRecords, uptime: Duration)
        -> Bool
    {
        if isComplete(scope, given: rebuildLosses) { return true }
        if findings[scope] == .differs || rebuildLosses.scopes.contains(scope) { return false }
        return startedEmpty || uptime >= Self.gracePeriod
    }
}
