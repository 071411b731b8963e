// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
internal import MeshReplication
package import MeshTrust

/// A copy of a `PermanentRecord`, which must stay in force even if its author's log is revoked or
/// rolled back. The copy is stored in another scope, with what a reader needs to verify it.
package struct RecordCopy: Sendable {
    /// A central server's signature of a token revocation, which no operator signs.
    ///
    /// It stays valid when that server is revoked, because that is when the copy is needed.
    package struct Endorsement: Equatable, Sendable {
        package let certificate: [UInt8]
        fileprivate let signature: Signature

        /// Whether a key rotation has expelled the signer.
        package func isRetired(under root: RootDocument) -> Bool {
            Certificate.isRetired(certificate, root: root)
        }
    }

    package let record: PermanentRecord
    package let endorsement: Endorsement?

    package init(_ record: PermanentRecord, endorsement: Endorsement? = nil) {
        (self.record, self.endorsement) = (record, endorsement)
    }

    package init(
        endorsing record: PermanentRecord, as signer: Certificate, key: SigningKey, mesh: MeshID
    ) {
        let signature: Signature = key.sign(record.encoded, for: .endorsement, in: mesh)
        self.init(
            record, endorsement: Endorsement(certificate: signer.encoded, signature: signature))
    }

    /// Decodes a copy. The caller must `verify` one that came from a peer.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        record = try PermanentRecord(from: &reader)
        if record.kind == .tokenRevocation, reader.left > 0 {
            endorsement = Endorsement(
                certificate: try reader.medium("certificate", limit: Certificate.byteCountMax),
                signature: try reader.signature())
        } else {
            endorsement = nil
        }
        try reader.finish()
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.append(record.encoded)
        if let endorsement {
            writer.medium(endorsement.certificate)
            writer.append(endorsement.signature.bytes)
        }
        return writer.bytes
    }

    /// Only central servers endorse. Otherwise a site could make arbitrary revocations permanent.
    package static func mayEndorse(_ record: PermanentRecord, as signer: Certificate) -> Bool {
        record.kind == .tokenRevocation && signer.ticket.isCentral
            && NamespacePolicy.tokens.admits([signer], to: record.name.scope)
    }

    /// Checks the operator's signature, or the endorsement of a token revocation.
    ///
    /// - Returns: the endorser, if there is one. Its certificate may be retired.
    package func verify(under root: RootDocument) throws(WireError) -> Certificate? {
        guard record.kind == .tokenRevocation else {
            do throws(Refusal) {
                try DocumentAdmission.validate(
                    .put, record.name.key, body: record.body, in: record.name.scope, root: root)
            } catch { throw .invalid("signature") }
            return nil
        }
        guard let endorsement,
            let signer = try? Certificate(
                decoding: endorsement.certificate, root: root, waiving: .trustedKey),
            Self.mayEndorse(record, as: signer),
            VerifyingKey(signer.node).verify(
                endorsement.signature, of: record.encoded, for: .endorsement, in: root.meshID)
        else { throw .invalid("endorsement") }
        return signer
    }

    /// Whether a stored copy makes this one unnecessary. Any valid endorsement will do, so that
    /// central servers do not overwrite each other's copies.
    package func isMadeRedundant(by stored: [UInt8], under root: RootDocument) -> Bool {
        if stored == encoded { return true }
        guard let other = try? Self(decoding: stored), other.record == record,
            other.endorsement?.isRetired(under: root) == false
        else { return false }
        return (try? other.verify(under: root)) != nil
    }
}
