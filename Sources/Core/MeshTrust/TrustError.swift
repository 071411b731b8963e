// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a trust document was refused.
package enum TrustError: Error, Hashable {
    /// The bytes are not such a document.
    case malformed(String, WireError)
    /// A version of the root document that this program does not know.
    case unsupportedVersion(UInt32)
    /// The threshold is impossible, or not reached.
    case badThreshold
    /// A signature does not verify.
    case badSignature(String)
    /// The ticket was signed by a key that this mesh's root does not name: another mesh, or a
    /// retired key.
    case unknownEnrolKey
    /// The ticket was signed by a key that was taken out of the root document, and is not one of
    /// those that stand all the same.
    case retiredEnrolKey
    /// The ticket asks for an operator's approval, and the certificate has none.
    case notApproved
    /// The revocation was signed by a key that this mesh's root does not name.
    case unknownRevokeKey
    /// A version of the root document that does not follow the one before.
    case notASuccessor
    /// The list of what stands is not the one that the root document names.
    case wrongHonours
    /// More versions of the root document than one may have.
    case tooManyVersions
    /// A key of small order or not canonical.
    case weakKey
    /// Text that is not a ticket, or was cut off or mistyped.
    case notATicket(String)
}

extension TrustError: CustomStringConvertible {
    /// What is wrong, for a person.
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
        case .wrongHonours:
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
