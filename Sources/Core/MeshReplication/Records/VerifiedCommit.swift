// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A commit whose signature and Merkle proof have been verified.
///
/// Ingestion accepts only this type from peers. It still has to find the author's certificate,
/// which also shows that the author's key is valid.
package struct VerifiedCommit: Sendable {
    package let commit: Commit
    /// The hash of each record that the commit carries.
    package let ids: [Digest]

    /// Fails for a forgery.
    package init?(_ commit: Commit, in mesh: MeshID) {
        guard let ids = commit.verifiedIDs(in: mesh),
            commit.header.isSignedByMember(commit.signature, in: mesh)
        else { return nil }
        (self.commit, self.ids) = (commit, ids)
    }
}
