// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshCrypto
package import MeshTrust

/// Reads a bundle in pieces of any size, and returns only parts that a member has signed.
///
/// The caller checks that the member is not revoked, and discards the decoder after an error.
package struct BundleDecoder {
    private let root: RootDocument
    private let linkKey: AgreementKey
    private let secrets: MeshSecrets
    private var pending: ArraySlice<UInt8> = []
    private var hasMagic: Bool = false
    private var stream: SecretStream?
    private var chain: Digest = .zero
    private var writer: Certificate?
    private var hasEnded: Bool = false

    package init(root: RootDocument, linkKey: AgreementKey, secrets: MeshSecrets) {
        self.root = root
        self.linkKey = linkKey
        self.secrets = secrets
    }

    package mutating func append(_ bytes: [UInt8]) { pending += bytes }

    /// Returns nil if it needs more bytes.
    package mutating func next() throws(BundleError) -> (part: BundlePart, writer: Certificate)? {
        do {
            while let frame = try nextFrame() {
                if stream != nil { return try open(frame) }
                stream = try BundleEnvelope.open(
                    frame, in: root.meshID, linkKey: linkKey, secrets: secrets)
                chain = Blake2b.hash(frame)
            }
            return nil
        } catch { throw error as? BundleError ?? .corrupt("\(error)") }
    }

    /// Call this at the end of the input.
    package func finish() throws(BundleError) {
        guard hasEnded else { throw .truncated }
    }

    private mutating func nextFrame() throws -> [UInt8]? {
        if hasEnded, !pending.isEmpty { throw BundleError.corrupt("bytes follow its end") }
        if !hasMagic {
            let magic: [UInt8] = BundleEnvelope.magic
            guard magic.starts(with: pending.prefix(magic.count)) else {
                throw BundleError.notABundle
            }
            guard pending.count >= magic.count else { return nil }
            pending.removeFirst(magic.count)
            hasMagic = true
        }
        guard pending.count >= 4 else { return nil }
        var reader = WireReader(Array(pending.prefix(4)))
        let count = Int(try reader.u32())
        guard count <= BundleEnvelope.frameBytesMax else {
            throw BundleError.corrupt("a frame claims \(count) bytes")
        }
        guard pending.count >= 4 + count else { return nil }
        defer { pending.removeFirst(4 + count) }
        return Array(pending.dropFirst(4).prefix(count))
    }

    private mutating func open(_ frame: [UInt8]) throws -> (part: BundlePart, writer: Certificate) {
        guard let box = stream?.decrypt(frame) else {
            throw BundleError.corrupt("a frame fails authentication")
        }
        var reader = WireReader(box.message)
        let signature: Signature = try reader.signature()
        let body: [UInt8] = try reader.take(reader.left)
        let part = try BundlePart(decoding: body)
        if case .header(let theirRoot, let certificate, _) = part {
            guard writer == nil else { throw BundleError.corrupt("it has two headers") }
            writer = try verify(
                certificate, under: decodeRoot(theirRoot))
        }
        chain = Blake2b.hash(chain.array + body)
        guard let writer, box.isFinal == part.isLast,
            VerifyingKey(writer.node).verify(
                signature, of: chain.array, for: .bundle, in: root.meshID)
        else { throw BundleError.corrupt("a part lacks its writer's signature") }
        hasEnded = part.isLast
        return (part, writer)
    }

    /// A writer leaves out the allowlist if the reader has it, or if it lacks the list itself.
    private func decodeRoot(_ bytes: [UInt8]) throws -> RootDocument {
        var reader = WireReader(bytes)
        let bare = try RootDocument(
            decoding: reader.long("root", limit: RootDocument.chainBytesMax))
        guard bare.meshID == root.meshID else { throw BundleError.otherMesh }
        return bare.bundle == bytes ? bare : try RootDocument(bundle: bytes, of: root.meshID)
    }

    private func verify(_ certificate: [UInt8], under theirs: RootDocument) throws(BundleError)
        -> Certificate
    {
        if root.isSucceeded(by: theirs) { throw .newerRoot(theirs) }
        guard root.includes(theirs) else {
            throw .refused(
                "the bundle needs a root document that this server lacks (version \(theirs.version)); bring it with 'meshctl trust export'"
            )
        }
        do { return try Certificate(decoding: certificate, root: root) } catch {
            throw .refused("the bundle's writer is not a member of this mesh: \(error)")
        }
    }
}
