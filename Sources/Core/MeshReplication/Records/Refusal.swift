// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a commit or record from a peer was refused. Metrics count each reason by its raw value.
package enum Refusal: String, Error, CaseIterable, Sendable {
    case malformed
    /// The signature or the Merkle proof does not verify.
    case badSignature = "bad_signature"
    /// The author's certificate is not known here yet.
    case authorUnknown = "author_unknown"
    /// The author has no grant for the scope.
    case notGranted = "not_granted"
    /// The namespace has no such scope, or this node does not hold it.
    case wrongAudience = "wrong_audience"
    /// A release lacks the signatures of its channel's publishers, or has the wrong record key.
    case badRelease = "bad_release"
    /// A revocation is not signed by a revoke key, or has the wrong record key.
    case badRevocation = "bad_revocation"
    /// A list of a revoked server's valid commits is not stored under its hash.
    case badInventory = "bad_inventory"
    /// A policy or fleet change is not correctly signed, or has the wrong record key.
    case badPolicy = "bad_policy"
    /// A list of the obsolete records that servers should remove is invalid.
    case badPurgeList = "bad_purge_list"
    /// An erasure is not signed by an enrol key, or has the wrong record key.
    case badErasure = "bad_erasure"
    /// The commit lies beyond the cutoff of its revoked author's log.
    case revoked
    /// The record breaks its namespace's merge kind.
    case wrongMerge = "wrong_merge"
    /// The record's context contains its own dot or a later one of the same log.
    case badContext = "bad_context"
    /// It has a critical extension that this release does not know.
    case newer
    /// The store cannot accept it now, because the disk or the queue is full.
    case unavailable

    /// Whether the log is stuck at this commit, whichever peer sends it, until another certificate
    /// arrives or this server is upgraded.
    package var blocksLog: Bool {
        switch self {
        case .notGranted, .wrongAudience, .badRelease, .badRevocation, .badInventory,
            .badPolicy, .badPurgeList, .badErasure, .wrongMerge, .badContext, .newer:
            true
        case .malformed, .badSignature, .authorUnknown, .revoked, .unavailable: false
        }
    }
}

/// What must arrive before a log's next commit can be validated.
package enum Dependency: Hashable, Sendable {
    case policy(PolicyID, namespace: String)
    /// The commit holds a list of a revoked server's valid commits, but the revocation is missing.
    case revocation
    /// A record of another log, which a record's version vector or a log's first commit refers to.
    case record(LogName, sequence: UInt64)
}
