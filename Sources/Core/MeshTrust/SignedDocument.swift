// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A body with one signature, usually by a key of the root document. Revocations, policies, secret
/// rotations and delegated tokens use this envelope, each with its own `SigningContext`. The format
/// is in the article `TrustDocuments`.
package struct SignedDocument: Hashable, Sendable {
    /// The signed bytes.
    package let body: [UInt8]
    /// The signer's public key.
    package let key: Bytes32
    private let signature: Signature

    package init(_ body: [UInt8], _ context: SigningContext, key: SigningKey, mesh: MeshID) {
        self.body = body
        self.key = key.publicKey.id
        signature = key.sign(body, for: context, in: mesh)
    }

    /// Decodes all of `bytes` without verifying the signature.
    ///
    /// - Parameters:
    ///   - name: the kind of document, for error messages.
    ///   - limit: the maximum size of the body, in bytes.
    package init(decoding bytes: [UInt8], name: String, limit: Int) throws(WireError) {
        var reader = WireReader(bytes)
        body = try reader.medium(name, limit: limit)
        key = try reader.bytes32()
        signature = try reader.signature()
        try reader.finish()
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.medium(body)
        writer.append(key)
        writer.append(signature.bytes)
        return writer.bytes
    }

    /// Verifies the signature and returns whether the root document still accepts it.
    ///
    /// - Throws: `unknown` if no version of the root document lists the key.
    package func verify(
        _ name: String, _ context: SigningContext, by role: RootDocument.Role,
        root: RootDocument, unknown: TrustError
    ) throws(TrustError) -> RootDocument.SignatureStatus {
        let status = root.status(of: key, as: role, of: body, for: context)
        guard let status else { throw unknown }
        guard isSigned(for: context, in: root.meshID) else { throw .badSignature(name) }
        return status
    }

    /// Verifies the signature, but not that the key is trusted.
    package func isSigned(for context: SigningContext, in mesh: MeshID) -> Bool {
        let verifying = VerifyingKey(key)
        return verifying.isValid && verifying.verify(signature, of: body, for: context, in: mesh)
    }
}
