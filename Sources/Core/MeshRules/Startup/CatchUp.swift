// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides when a new or restored server may check access against a scope, such as that of tokens.
///
/// A client takes a denial as final, so the server denies access only once a peer confirms that the
/// scope is complete. The server delays granting access only if records are known to be missing, or
/// briefly after a start. `rebuilds` describes what was lost in rebuilding a damaged database.
package struct CatchUp: Sendable {
    /// How long after its start a server with old data waits for an anti-entropy round.
    package static let gracePeriod = Duration.seconds(10)

    /// What is known about a scope since the start.
    package enum Evidence: Sendable {
        case unknown
        /// A peer holds different records.
        case differs
        /// A peer held the same, or no other server can hold the scope.
        case confirmed
    }

    /// Whether the database is new or restored, and has not caught up with a peer since.
    package var isNewOrRestored = false
    /// Whether the database began without replicated data, so that it holds nothing outdated.
    package var startedEmpty = false
    private var evidence: [Scope: Evidence] = [:]

    package init() {}

    /// Records a finding. A confirmation is final.
    package mutating func note(_ finding: Evidence, of scope: Scope) {
        if evidence[scope] != .confirmed { evidence[scope] = finding }
    }

    /// Adds what a new or restored database may lack to what rebuilds have lost.
    package func missing(after rebuilds: MissingRecords) -> MissingRecords {
        var missing = rebuilds
        if isNewOrRestored { missing.isExtentUnknown = true }
        return missing
    }

    /// Whether a record that is absent from a scope can be reported as not existing.
    package func isComplete(_ scope: Scope, after rebuilds: MissingRecords) -> Bool {
        !missing(after: rebuilds).mayAffect(scope) || evidence[scope] == .confirmed
    }

    /// Whether a scope is as reliable as on any server that has been offline for a while.
    package func isUsable(_ scope: Scope, after rebuilds: MissingRecords, uptime: Duration) -> Bool
    {
        if isComplete(scope, after: rebuilds) { return true }
        if evidence[scope] == .differs || rebuilds.scopes.contains(scope) { return false }
        return startedEmpty || uptime >= Self.gracePeriod
    }
}
