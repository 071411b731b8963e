// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// The sequence numbers `(after, through]` of a log that a replica has on its disk.
package struct StoredRange: Hashable, Sendable {
    package let after: UInt64
    package let through: UInt64
    /// The hash of the commit that ends at `through`. Commits form a hash chain, so it identifies
    /// all earlier ones too.
    package let commit: Digest

    package init(after: UInt64, through: UInt64, commit: Digest) {
        self.after = after
        self.through = through
        self.commit = commit
    }

    package func contains(_ sequence: UInt64) -> Bool { after < sequence && sequence <= through }
}
