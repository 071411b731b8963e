// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a trust document was refused.
package enum TrustError: Error, Hashable {
    case malformed(String, WireError)
    case unsupportedVersion(UInt32)
    /// The threshold is impossible, or not reached.
    case badThreshold
    case badSignature(String)
    /// No version of the root document lists the enrol key, which may belong to another mesh.
    case unknownEnrolKey
    /// The enrol key was retired, and the signed document is not on the allowlist.
    case retiredEnrolKey
    case notApproved
    case unknownRevokeKey
    case notASuccessor
    case wrongAllowlist
    case tooManyVersions
    /// A key has small order or is not canonical.
    case weakKey
    /// The text is not a ticket, or is truncated or mistyped.
    case notATicket(String)
}

extension TrustError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .malformed(let what, let error): "the \(what) is malformed: \(error)"
        case .unsupportedVersion(let version): "root document version \(version) is not supported"
        case .badThreshold: "the root document is not signed by enough of its keys"
        case .badSignature(let what): "the \(what) has an invalid signature"
        case .unknownEnrolKey:
            "the ticket or its approval was signed by a key that this mesh does not know"
        case .retiredEnrolKey:
            "the ticket was signed by a key that has since been rotated; create a new ticket"
        case .notApproved: "the server needs an operator's approval (run: meshctl approve)"
        case .notASuccessor:
            "a version of the root document is not a valid successor of the previous one"
        case .wrongAllowlist:
            "the list of retained signatures does not match the root document"
        case .tooManyVersions:
            "the root document has more than \(RootDocument.versionsMax) versions"
        case .unknownRevokeKey:
            "the revocation is signed by a key that this mesh does not know"
        case .weakKey: "the certificate contains a weak key"
        case .notATicket(let why): "not a ticket: \(why)"
        }
    }
}
