// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a commit or a record from a peer was refused; each is a counter.
package enum Refusal: String, Error, CaseIterable, Sendable {
    /// Not the bytes of what it claims to be.
    case malformed
    /// The signature or the Merkle proof does not verify.
    case badSignature = "bad_signature"
    /// The author's certificate is not known here yet.
    case authorUnknown = "author_unknown"
    /// The author has no grant for the scope.
    case notGranted = "not_granted"
    /// The namespace has no such scope, or this node does not hold it.
    case wrongAudience = "wrong_audience"
    /// The release in it is not signed as its channel's charter asks, or stands under another key.
    case badRelease = "bad_release"
    /// The revocation in it is not signed by a revoke key, or stands under another key.
    case badRevocation = "bad_revocation"
    /// The list in it, of a revoked server's commits, stands under another key than its hash.
    case badInventory = "bad_inventory"
    /// The policy or fleet change in it is not correctly signed, or has the wrong key.
    case badPolicy = "bad_policy"
    /// The purge list in it is malformed.
    case badPurgeList = "bad_purge_list"
    /// The erasure in it is not signed by an enrol key, or is stored under another key.
    case badErasure = "bad_erasure"
    /// The author was revoked, and its log ends before this.
    case revoked
    /// The record breaks its namespace's merge kind.
    case wrongMerge = "wrong_merge"
    /// The record names a place of its own life that is not before it.
    case badContext = "bad_context"
    /// A field that changes what is valid, of a version that is newer than this program.
    case newer
    /// The store could not take it now: the disk is full, or too much waits.
    case unavailable

    /// Whether the author's log can never go on past the commit, whoever brings it: only another
    /// certificate or a newer program changes that.
    package var blocksLog: Bool {
        switch self {
        case .notGranted, .wrongAudience, .badRelease, .badRevocation, .badInventory,
            .badPolicy, .badPurgeList, .badErasure, .wrongMerge, .badContext, .newer:
            true
        case .malformed, .badSignature, .authorUnknown, .revoked, .unavailable: false
        }
    }
}

/// What a log waits for before its next commit can be taken.
package enum Dependency: Hashable, Sendable {
    /// A policy of a namespace.
    case policy(PolicyID, namespace: String)
    /// The revocation that names a list of commits.
    case revocation
    /// A place in another log, which a context or a new life names.
    case place(LogName, sequence: UInt64)
}
