// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshTrust

/// An operator's order to remove all versions of some keys of a scope, up to a time.
///
/// It holds hashes, because a key may itself be personal data. See the article `Purging`.
package struct Erasure: Hashable, Sendable {
    package static let namespace = "_erasures"
    package static let contentType = "application/vnd.mesh.erasure"
    package static let targetsMax = 1000
    package static let cutoffsMax = 512
    private static let byteCountMax = 60_000

    /// A key, or all keys with a prefix.
    package struct Target: Hashable, Sendable {
        /// The length of the prefix; nil for one whole key.
        package let prefixLength: Int?
        package let hash: Digest

        package init(key: RecordKey, in scope: Scope, mesh: MeshID) {
            (prefixLength, hash) = (nil, Self.hash(key.utf8[...], in: scope, mesh: mesh))
        }

        /// All keys with a prefix of at most `RecordKey.byteCountMax` bytes.
        package init(prefix: ArraySlice<UInt8>, in scope: Scope, mesh: MeshID) {
            (prefixLength, hash) = (prefix.count, Self.hash(prefix, in: scope, mesh: mesh))
        }

        fileprivate init(from reader: inout WireReader) throws(WireError) {
            let length = try reader.count("prefix", limit: RecordKey.byteCountMax + 1)
            (prefixLength, hash) = (length == 0 ? nil : length - 1, try reader.bytes32())
        }

        /// The fixed parts of a target's hash input, which is `domain`, a length, `salt` and the
        /// key.
        package static func hashContext(
            of scope: Scope, mesh: MeshID
        ) -> (domain: [UInt8], salt: [UInt8]) {
            var writer = WireWriter()
            writer.scope(scope)
            let empty: [UInt8] = SigningContext.erasedKey.message(mesh: mesh, body: [])
            return (empty.dropLast(MemoryLayout<UInt64>.size), writer.bytes)
        }

        private static func hash(
            _ bytes: ArraySlice<UInt8>, in scope: Scope, mesh: MeshID
        ) -> Digest {
            var writer = WireWriter()
            writer.scope(scope)
            writer.append(bytes)
            return Blake2b.hash(SigningContext.erasedKey.message(mesh: mesh, body: writer.bytes))
        }
    }

    package let scope: Scope
    /// Versions with timestamps up to this time, in milliseconds since 1970, are erased.
    package let before: UInt64
    package let targets: [Target]
    /// A sequence number for each author. Versions up to that number are erased whatever their
    /// timestamps, since the author's clock may be ahead.
    package let cutoffs: Context
    /// The signed bytes.
    package var body: [UInt8] { document.body }
    private let document: SignedDocument
    /// The body with its signature.
    package let encoded: [UInt8]

    /// Signs an erasure with an enrol key.
    ///
    /// - Throws: If a limit is exceeded, or the scope is built in.
    package init(
        of targets: [Target], in scope: Scope, before: UInt64, cutoffs: Context, key: SigningKey,
        mesh: MeshID
    ) throws(WireError) {
        var writer = WireWriter()
        writer.u8(1)
        writer.scope(scope)
        writer.u64(before)
        writer.count(targets.count)
        for target in targets {
            writer.count(target.prefixLength.map { $0 + 1 } ?? 0)
            writer.append(target.hash)
        }
        cutoffs.encode(to: &writer)
        guard writer.bytes.count <= Self.byteCountMax else {
            throw .tooLong("erasure", writer.bytes.count, limit: Self.byteCountMax)
        }
        try self.init(
            verified: SignedDocument(writer.bytes, .erasure, key: key, mesh: mesh).encoded)
    }

    package init(decoding bytes: [UInt8], root: RootDocument) throws(TrustError) {
        do throws(WireError) {
            try self.init(verified: bytes)
        } catch {
            throw .malformed("erasure", error)
        }
        _ = try document.verify(
            "erasure", .erasure, by: .enrol, root: root, unknown: .unknownEnrolKey)
    }

    /// Decodes an erasure without checking its signature, which must have been verified before.
    package init(verified bytes: [UInt8]) throws(WireError) {
        document = try SignedDocument(decoding: bytes, name: "erasure", limit: Self.byteCountMax)
        encoded = bytes
        var reader = WireReader(document.body)
        guard try reader.u8() == 1 else { throw .invalid("erasure version") }
        scope = try reader.scope()
        guard !scope.isBuiltIn else { throw .invalid("scope") }
        before = try reader.u64()
        // The time must fit a `HybridTime`, which shifts it left by 16 bits, with a bit to spare.
        guard before < UInt64.max >> 17 else { throw .invalid("time") }
        let count: Int = try reader.count("targets", limit: Self.targetsMax)
        targets = try (0..<count).map { _ throws(WireError) in try Target(from: &reader) }
        cutoffs = try Context(from: &reader)
        guard cutoffs.dots.count <= Self.cutoffsMax else {
            throw .tooLong("places", cutoffs.dots.count, limit: Self.cutoffsMax)
        }
        try reader.finish()
    }

    package var id: String { Hex.encode(Blake2b.hash(body).array.prefix(16)) }

    package static func scope(for scope: Scope) -> Scope {
        Scope(namespace: namespace, audience: scope.audience)
    }

    package var key: RecordKey {
        guard let key = try? RecordKey("\(scope.namespace)/\(id)") else {
            preconditionFailure("a namespace and an id make a valid key")
        }
        return key
    }

    /// Whether its signing key is current, or it was put on the allowlist when the key was retired.
    package func isValid(under root: RootDocument) -> Bool {
        root.status(of: document.key, as: .enrol, of: body, for: .erasure) == .trusted
    }
}
