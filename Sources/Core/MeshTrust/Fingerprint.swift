// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A certificate's hash, in a form that people can compare before an operator approves the server.
///
/// An enrolment ticket can be copied in transit, so a ticket may require approval. Its certificate
/// is then invalid until an enrol key has signed the fingerprint, which the operator confirms with
/// someone at the new host. The format is in the article `TrustDocuments`.
package struct Fingerprint: Hashable, Sendable {
    /// The length without hyphens. Its 100 bits make it infeasible to forge a matching certificate.
    package static let characterCount = 20

    /// The hash of the certificate's body.
    package let hash: Digest

    init(ofBody body: [UInt8], in mesh: MeshID) {
        hash = Blake2b.hash(SigningContext.certificate.message(mesh: mesh, body: body))
    }

    /// Compares with typed text, ignoring case, hyphens and white space.
    package func matches(_ text: String) -> Bool {
        let wanted = text.lowercased().filter { $0 != "-" && !$0.isWhitespace }
        return wanted == characters
    }

    private var characters: String {
        String(Base32.encode(hash.array).prefix(Self.characterCount))
    }

    /// Signs the fingerprint with an enrol key.
    func approval(by key: SigningKey, in mesh: MeshID) -> SignedDocument {
        SignedDocument(hash.array, .approval, key: key, mesh: mesh)
    }
}

extension Fingerprint: CustomStringConvertible {
    /// Groups of four characters, for reading aloud.
    package var description: String {
        Array(characters).chunks(of: 4).map { String($0) }.joined(separator: "-")
    }
}
