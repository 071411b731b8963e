// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// One version (epoch) of the pre-shared secret that all members of a mesh know.
///
/// It keeps outsiders from talking to a node at all, but does not authenticate individual members.
package struct MeshSecret: Hashable, Sendable {
    /// Starts at 1 and increases with each rotation.
    package let epoch: UInt32
    package let value: Bytes32

    package init(epoch: UInt32, value: Bytes32) {
        self.epoch = epoch
        self.value = value
    }

    /// The pre-shared key of the link handshake.
    package var linkKey: Bytes32 { Blake2b.derive(value, id: 1, context: "MESHnpsk") }

    package var beaconKey: Bytes32 { Blake2b.derive(value, id: 2, context: "MESHbecn") }
}

/// A rotation of the mesh secret. An enrol key signs it, so no member can forge one.
///
/// It contains the new secret, so it is sent only over links to members. The format is in the
/// article `TrustDocuments`.
package struct SecretDocument: Hashable, Sendable {
    /// A length, the body (version, epoch, secret, extension count), the key and the signature.
    package static let byteCount = 2 + bodyByteCount + 32 + Signature.byteCount
    private static let bodyByteCount = 1 + 4 + 32 + 1

    package let secret: MeshSecret
    package let body: [UInt8]
    private let key: Bytes32
    package let encoded: [UInt8]

    package init(_ secret: MeshSecret, key: SigningKey, mesh: MeshID) {
        self.secret = secret
        var writer = WireWriter()
        writer.u8(1)
        writer.u32(secret.epoch)
        writer.append(secret.value)
        writer.u8(0)
        let document = SignedDocument(writer.bytes, .secret, key: key, mesh: mesh)
        (body, self.key, encoded) = (document.body, document.key, document.encoded)
    }

    /// Whether a current enrol key signed it, or the root document's allowlist retains it.
    package func isTrusted(under root: RootDocument) -> Bool {
        root.status(of: key, as: .enrol, of: body, for: .secret) == .trusted
    }

    /// Decodes and verifies a document. It accepts a retired key, even a stolen one: a node that
    /// has already adopted the secret needs it to reach its peers, and the secret authenticates
    /// nobody.
    package init(decoding bytes: [UInt8], root: RootDocument) throws(TrustError) {
        let name = "mesh secret"
        let document: SignedDocument
        do throws(WireError) {
            document = try SignedDocument(decoding: bytes, name: name, limit: Self.bodyByteCount)
            var fields = WireReader(document.body)
            guard try fields.u8() == 1 else { throw .invalid("mesh secret version") }
            secret = MeshSecret(epoch: try fields.u32(), value: try fields.bytes32())
            guard try fields.u8() == 0 else { throw .invalid("extension") }
            try fields.finish()
        } catch {
            throw .malformed(name, error)
        }
        _ = try document.verify(name, .secret, by: .enrol, root: root, unknown: .unknownEnrolKey)
        (body, key, encoded) = (document.body, document.key, bytes)
    }
}

/// The secrets of the most recent epochs, any of which is accepted in a link handshake.
///
/// A site that was offline during several rotations connects with the newest secret that both ends
/// know, and then receives the later ones.
package struct MeshSecrets: Hashable, Sendable {
    /// Only this many of the newest epochs are accepted.
    package static let epochsMax = 8

    /// The secret that came with the ticket.
    package let first: MeshSecret
    /// The later rotations, in ascending order of epoch.
    package let changes: [SecretDocument]
    /// All accepted secrets, newest first.
    package let all: [MeshSecret]

    /// If two changes have the same epoch, the lower encoding wins, so that all servers agree.
    package init(_ first: MeshSecret, changes: some Sequence<SecretDocument> = []) {
        self.first = first
        var known: [UInt32: SecretDocument] = [:]
        for change in changes where change.secret.epoch > first.epoch {
            let other = known[change.secret.epoch]
            if other.map({ change.encoded.lexicographicallyPrecedes($0.encoded) }) ?? true {
                known[change.secret.epoch] = change
            }
        }
        let newest = known.values.sorted { $0.secret.epoch > $1.secret.epoch }
            .prefix(Self.epochsMax)
        self.changes = newest.reversed()
        all = Array((newest.map(\.secret) + [first]).prefix(Self.epochsMax))
    }

    package var newest: MeshSecret { all.first ?? first }

    /// The secret of an epoch; nil if it is unknown or too old.
    package subscript(epoch: UInt32) -> MeshSecret? { all.first { $0.epoch == epoch } }

    /// Returns the secrets with `change` applied; nil if it changes nothing or is not allowed.
    ///
    /// Epochs must be consecutive. Otherwise a thief of an enrol key could jump to the highest
    /// epoch, lock out the nodes that missed it and prevent all further rotations.
    package func applying(_ change: SecretDocument, root: RootDocument) -> MeshSecrets? {
        let (nextEpoch, overflow) = newest.epoch.addingReportingOverflow(1)
        guard !overflow, change.secret.epoch <= nextEpoch, change.isTrusted(under: root) else {
            return nil
        }
        let next = MeshSecrets(first, changes: changes + [change])
        return next == self ? nil : next
    }
}
