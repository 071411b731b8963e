// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// The first frame of a bundle, which holds the stream's key once for each recipient.
package enum BundleEnvelope {
    package enum Recipient {
        case server(linkKey: Bytes32)
        case anyMember(MeshSecret)
    }

    package static let magic: [UInt8] = Array("holdfast-bundle-1\n".utf8)
    /// Only a manifest or a root document's allowlist comes near this size.
    static let frameBytesMax: Int = 16 << 20
    private static let slotByteCount: Int = SecretStream.keyByteCount + ChaChaPoly.tagByteCount
    private static let checksumByteCount: Int = 32

    static func make(for recipients: [Recipient], in mesh: MeshID) throws(BundleError) -> (
        bytes: [UInt8], stream: SecretStream
    ) {
        var key: [UInt8] = []
        defer { Sodium.wipe(&key) }
        let stream = SecretStream(generating: &key)
        // Whoever can derive this key has the only secret that it protects.
        let ephemeral = AgreementKey(secret: Blake2b.hash(magic + key).bytes)
        var writer = WireWriter()
        writer.append(mesh)
        writer.append(ephemeral.publicKey)
        writer.append(stream.header)
        for recipient in recipients {
            let shared: Bytes32? =
                switch recipient {
                case .server(let linkKey): ephemeral.agree(with: linkKey)
                case .anyMember(let secret): secret.value
                }
            guard let shared else { throw .refused("a server of the site has an invalid link key") }
            let slotKey: Bytes32 = slotKey(shared, ephemeral.publicKey)
            writer.append(ChaChaPoly.encrypt(key, key: slotKey, counter: 0, authenticating: []))
        }
        return (writer.bytes + Blake2b.hash(writer.bytes).array, stream)
    }

    static func open(_ bytes: [UInt8], in mesh: MeshID, linkKey: AgreementKey, secrets: MeshSecrets)
        throws -> SecretStream
    {
        // Without the checksum, a flipped bit would look like a bundle for somebody else.
        let body = Array(bytes.dropLast(checksumByteCount))
        guard Blake2b.hash(body).array == Array(bytes.suffix(checksumByteCount)) else {
            throw BundleError.corrupt("its envelope does not match its checksum")
        }
        var reader = WireReader(body)
        guard try reader.bytes32() as MeshID == mesh else { throw BundleError.otherMesh }
        let ephemeral: Bytes32 = try reader.bytes32()
        let header: [UInt8] = try reader.take(SecretStream.headerByteCount)
        let shared: [Bytes32] =
            [linkKey.agree(with: ephemeral)].compactMap(\.self) + secrets.all.map(\.value)
        let slotKeys: [Bytes32] = shared.map { slotKey($0, ephemeral) }
        while reader.left > 0 {
            let slot: [UInt8] = try reader.take(slotByteCount)
            for slotKey in slotKeys {
                let key: [UInt8]? = ChaChaPoly.decrypt(
                    slot, key: slotKey, counter: 0, authenticating: [])
                if let key, let stream = SecretStream(key: key, header: header) { return stream }
            }
        }
        throw BundleError.noKey
    }

    private static func slotKey(_ shared: Bytes32, _ ephemeral: Bytes32) -> Bytes32 {
        Blake2b.hash(magic + shared.array + ephemeral.array).bytes
    }
}
