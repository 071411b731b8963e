// SPDX-License-Identifier: Apache-2.0

package import MeshMembership

/// The state of a recurring task, which the host observes and the engine reports.
package enum MaintenanceFact: Hashable, Sendable {
    /// The TLS certificate of the API expires at this time, in seconds since 1970.
    case certificateExpiry(UInt64)
    /// Whether the next backup is overdue; nil if none is expected.
    case backupOverdue(Bool?)
    case expiryFailing(Bool)
    /// Whether a file is listed whose content was deleted.
    case fileContentMissing(Bool)
    /// Delays the first health report until `issues` arrives. Otherwise a restarted server would
    /// briefly report that it has no issues.
    case issuesPending
    /// The result of the server's assessment of itself.
    case issues([ReportedIssue])
}
