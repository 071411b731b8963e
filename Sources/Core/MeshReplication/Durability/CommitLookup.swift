// SPDX-License-Identifier: Apache-2.0

/// What the store has of the commit at a sequence number.
package enum CommitLookup: Hashable, Sendable {
    case found(StoredRange)
    /// The log has passed the commit, but some of its records were omitted, trimmed or lost.
    case incomplete
    /// The commit has yet to arrive, or this server cannot vouch for its log.
    case unavailable
}
