// SPDX-License-Identifier: Apache-2.0

/// Removes what deleted rows leave behind in a node's files.
///
/// Only a `NodeStorage` that owns its files can do this. Each call does a bounded amount of work,
/// and writes proceed between calls.
package protocol ResidueRemoval: Sendable {
    /// Performs one step. At `.finished`, no row that was deleted before `.start` is in any file.
    ///
    /// - Returns: The next step; nil if a long read blocks this one.
    func removeResidue(_ step: ResidueStep) throws -> ResidueStep?
}

package enum ResidueStep: Hashable, Sendable {
    case start
    /// The database pages up to this number have yet to be cleared.
    case pages(through: Int)
    /// Only the write-ahead log has yet to be cleared.
    case log
    case finished
}

extension NodeStorage {
    /// Nil by default, because most kinds of storage do not own their files.
    package var residueRemoval: (any ResidueRemoval)? { nil }
}
