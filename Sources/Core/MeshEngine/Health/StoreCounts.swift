// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The store's record counts and faults, which the engine polls for its health report.
package struct StoreCounts: Sendable {
    /// The number of records in each scope, including superseded ones.
    package var records: [Scope: UInt64] = [:]
    /// The number of corrupt records that have not been fetched again.
    package var corruptRecords: Int = 0
    /// How often corruption was found since the start.
    package var corruptionEvents: Int = 0
    /// Whether the last write failed for lack of space.
    package var isDiskFull: Bool = false
    /// The scopes whose old tombstones this server lists for purging.
    package var purgedScopes: [Scope] = []

    package init() {}
}
