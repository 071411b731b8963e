// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshTrust

/// A document in which the mesh's root keys authorise a set of keys to publish to one channel. File
/// names, messages and the signature label call it a charter.
///
/// A delegation replaces those with lower epochs, and version numbers restart under it. New keys
/// therefore outrank any version signed with a stolen key. Every release includes its delegation.
package struct PublisherDelegation: Hashable, Sendable {
    package let channel: String
    /// Starts at 1, and increases whenever the channel's keys are replaced.
    package let epoch: UInt32
    /// How many publish keys must sign a release.
    package let threshold: UInt8
    /// The publish keys, in ascending order.
    package let keys: [Bytes32]
    /// The signed bytes.
    package let body: [UInt8]
    /// The signatures of the root keys, ordered by key index.
    package let signatures: [IndexedSignature]
    /// False if it was signed by retired root keys and is not on the root document's allowlist.
    package let isTrusted: Bool

    /// Signs a delegation with the root keys. The caller must validate the name and the counts.
    package init(
        channel: String, epoch: UInt32, threshold: UInt8, keys: [Bytes32], root: RootDocument,
        signers: [SigningKey]
    ) {
        self.channel = channel
        self.epoch = epoch
        self.threshold = threshold
        self.keys = keys.sorted()
        var writer = WireWriter()
        writer.u8(1)
        writer.short(channel.utf8)
        writer.u32(epoch)
        writer.u8(threshold)
        writer.u8(UInt8(keys.count))
        for key in self.keys { writer.append(key) }
        writer.u8(0)
        body = writer.bytes
        signatures = IndexedSignature.sign(
            writer.bytes, .charter, mesh: root.meshID, keys: root.current.rootKeys, signers: signers
        )
        isTrusted = true
    }

    /// Decodes a delegation and verifies it against the root document.
    ///
    /// A delegation signed by retired root keys is accepted, because all servers must store the
    /// same records. Its releases are served only if `isTrusted` is true.
    package init(from reader: inout WireReader, root: RootDocument) throws(ReleaseError) {
        do throws(WireError) {
            body = try reader.medium("charter", limit: 1024)
            signatures = try IndexedSignature.decodeList(&reader)
            var fields = WireReader(body)
            guard try fields.u8() == 1 else { throw .invalid("charter version") }
            channel = try fields.name("channel")
            epoch = try fields.u32()
            threshold = try fields.u8()
            let count = Int(try fields.u8())
            guard (1...ContentSpecification.publishersMax).contains(count) else {
                throw .invalid("publish keys")
            }
            var keys: [Bytes32] = []
            for _ in 0..<count {
                let key: Bytes32 = try fields.bytes32()
                if let last = keys.last, last >= key { throw .unordered("publish keys") }
                keys.append(key)
            }
            self.keys = keys
            guard try fields.u8() == 0 else { throw .invalid("extension") }
            try fields.finish()
            guard epoch > 0, threshold > 0, Int(threshold) <= count else {
                throw .invalid("threshold")
            }
        } catch {
            throw .malformed("charter", error)
        }
        let (body, signatures) = (body, signatures)
        func verify(_ version: RootDocument.Version) throws(ReleaseError) {
            try IndexedSignature.verify(
                signatures, body, context: .charter, mesh: root.meshID, keys: version.rootKeys,
                threshold: Int(version.threshold))
        }
        let isListed = root.allowlist.contains(Allowlist.entry(of: body, for: .charter))
        do throws(ReleaseError) {
            try verify(root.current)
            isTrusted = true
        } catch {
            guard
                root.versions.contains(where: { version in
                    version.rootKeys != root.current.rootKeys
                        && (try? verify(version)) != nil
                })
            else { throw error }
            isTrusted = isListed
        }
    }

    package func encode(to writer: inout WireWriter) {
        writer.medium(body)
        IndexedSignature.encode(signatures, to: &writer)
    }
}

/// One signature of a threshold scheme, with the index of its key in the list of authorised keys.
package struct IndexedSignature: Hashable, Sendable {
    package let index: UInt8
    package let signature: Signature

    static func sign(
        _ body: [UInt8], _ context: SigningContext, mesh: MeshID, keys: [Bytes32],
        signers: [SigningKey]
    ) -> [IndexedSignature] {
        keys.enumerated().compactMap { index, key in
            signers.first { $0.publicKey.id == key }.map {
                IndexedSignature(
                    index: UInt8(index), signature: $0.sign(body, for: context, in: mesh))
            }
        }
    }

    static func decodeList(_ reader: inout WireReader) throws(WireError) -> [IndexedSignature] {
        let count = Int(try reader.u8())
        guard count <= ContentSpecification.publishersMax else {
            throw .tooLong("signatures", count, limit: ContentSpecification.publishersMax)
        }
        var list: [IndexedSignature] = []
        for _ in 0..<count {
            let index = try reader.u8()
            if let last = list.last, last.index >= index { throw .unordered("signatures") }
            list.append(IndexedSignature(index: index, signature: try reader.signature()))
        }
        return list
    }

    static func encode(_ list: [IndexedSignature], to writer: inout WireWriter) {
        writer.u8(UInt8(list.count))
        for entry in list {
            writer.u8(entry.index)
            writer.append(entry.signature.bytes)
        }
    }

    /// One invalid signature indicates forgery, and fails the check even if the rest suffice.
    static func verify(
        _ list: [IndexedSignature], _ body: [UInt8], context: SigningContext, mesh: MeshID,
        keys: [Bytes32], threshold: Int
    ) throws(ReleaseError) {
        for entry in list {
            guard Int(entry.index) < keys.count else { throw .badSignature }
            let key = VerifyingKey(keys[Int(entry.index)])
            guard key.isValid, key.verify(entry.signature, of: body, for: context, in: mesh) else {
                throw .badSignature
            }
        }
        guard list.count >= threshold else { throw .belowThreshold(list.count, of: threshold) }
    }
}
