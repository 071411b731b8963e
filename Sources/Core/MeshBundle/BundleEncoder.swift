// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// Signs and encrypts the parts of a bundle.
///
/// Every recipient knows the stream's key, so only the signatures prove who wrote a part. Each
/// covers all that precedes it, which lets a reader act on a part before it has seen the end.
package struct BundleEncoder {
    private let key: SigningKey
    private let mesh: MeshID
    private var stream: SecretStream
    private var chain: Digest
    private var output: WireWriter = WireWriter()

    package init(for recipients: [BundleEnvelope.Recipient], in mesh: MeshID, key: SigningKey)
        throws(BundleError)
    {
        let envelope = try BundleEnvelope.make(for: recipients, in: mesh)
        self.key = key
        self.mesh = mesh
        stream = envelope.stream
        chain = Blake2b.hash(envelope.bytes)
        output.append(BundleEnvelope.magic)
        output.long(envelope.bytes)
    }

    /// Returns the next bytes of the file.
    package mutating func encode(_ part: BundlePart) throws(BundleError) -> [UInt8] {
        let body: [UInt8] = part.encoded
        chain = Blake2b.hash(chain.array + body)
        let signature: Signature = key.sign(chain.array, for: .bundle, in: mesh)
        let frame: [UInt8] = stream.encrypt(signature.bytes + body, isFinal: part.isLast)
        guard frame.count <= BundleEnvelope.frameBytesMax else {
            throw .refused(
                "a manifest or a root document of \(body.count) bytes does not fit in a bundle")
        }
        output.long(frame)
        return exchange(&output, with: WireWriter()).bytes
    }
}
