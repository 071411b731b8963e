// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A mesh's root of trust: the keys that may enrol and revoke nodes, signed by offline root keys.
///
/// The mesh ID is the hash of the first version, so anyone who knows the ID can verify the
/// document. Keys are rotated by appending a version, which a threshold of both the previous and
/// the new root keys must sign. All versions are retained, so a host that was offline for a year
/// can verify the chain from the version that it knows. See the article `TrustDocuments`.
///
/// It is an immutable class, so that a copy costs one retain.
package final class RootDocument: Sendable {
    /// The maximum number of keys per role.
    package static let keysMax = 16
    /// The maximum size of one version's body.
    package static let byteCountMax = 4096
    package static let versionsMax = 96
    /// The maximum size of all versions together.
    package static let chainBytesMax = 48 << 10

    /// In the first version's revoke keys, this marks a mesh that `hasSafeDefaults`. Earlier
    /// releases refuse unknown fields, but take this for a key under which no signature verifies,
    /// much as TLS signals through cipher suites (RFC 5746, §3.3).
    /// These bytes encode no point of the curve.
    package static let safeDefaultsSignal: Bytes32 = Bytes32(filling: {
        $0.update(repeating: 0xfd, count: 32)
    })

    package struct Version: Sendable {
        /// 1 for the first.
        package let number: UInt32
        package let name: String
        /// Milliseconds since 1970 by the signer's clock. It is only displayed.
        package let created: UInt64
        /// How many root keys must sign.
        package let threshold: UInt8
        /// The offline keys, ascending.
        package let rootKeys: [Bytes32]
        /// Keys that sign tickets and policies, ascending.
        package let enrolKeys: [Bytes32]
        /// Keys that sign revocations, ascending.
        package let revokeKeys: [Bytes32]
        /// Whether the signed revoke keys include `safeDefaultsSignal`, which `revokeKeys` omits.
        let signalsSafeDefaults: Bool
        /// Nil for the first version.
        package let link: Link?
        /// The signed bytes.
        package let body: [UInt8]
        /// The signatures of this version's root keys, by ascending index into `rootKeys`.
        package let signatures: [(index: UInt8, signature: Signature)]
        /// The signatures of the previous version's root keys; empty for the first version.
        package let earlierSignatures: [(index: UInt8, signature: Signature)]
    }

    /// Chains a version to its predecessor.
    package struct Link: Hashable, Sendable {
        /// The hash of the previous version's signed message.
        package let previous: Digest
        /// The hash of this version's `Allowlist`.
        package let allowlist: Digest
    }

    /// All versions, the newest last.
    package let versions: [Version]
    package let current: Version
    /// The signatures of retired keys that remain valid; empty unless `hasAllowlist`.
    package let allowlist: Allowlist
    package let meshID: MeshID

    package var version: UInt32 { current.number }
    package var name: String { current.name }
    package var enrolKeys: [Bytes32] { current.enrolKeys }
    package var revokeKeys: [Bytes32] { current.revokeKeys }
    /// Whether the mesh was created after 0.3.0, and so has HTTP defaults that could break the
    /// applications of an older mesh.
    package var hasSafeDefaults: Bool { versions[0].signalsSafeDefaults }

    /// Whether the current version's allowlist is present. A new node gets it from its first peer.
    package var hasAllowlist: Bool { current.link.map { $0.allowlist == allowlist.hash } ?? true }

    /// Makes and signs the first version with all the given root keys.
    package init(
        name: String, created: UInt64, threshold: UInt8, roots: [SigningKey], enrol: [Bytes32],
        revoke: [Bytes32] = []
    ) {
        precondition(Name.isValid(name), "the caller checks the name")
        precondition(
            threshold >= 1 && Int(threshold) <= roots.count, "the caller checks the threshold")
        let fields = Fields(
            number: 1, name: name, created: created, threshold: threshold,
            roots: roots.map(\.publicKey.id).sorted(), enrol: enrol.sorted(),
            revoke: revoke.sorted(), link: nil)
        let body = fields.body
        let message = SigningContext.root.message(mesh: .zero, body: body)
        let version = Version(
            fields, body, signatures: Self.sign(message, fields.roots, signers: roots), earlier: [])
        versions = [version]
        current = version
        allowlist = Allowlist([])
        meshID = MeshID(Blake2b.hash(message).bytes)
    }

    /// Returns the document with a new version, signed by those `signers` that are root keys of the
    /// current or the new version.
    ///
    /// - Throws: the error that a decoder would report, if the result is invalid.
    package func next(
        created: UInt64, threshold: UInt8, roots: [Bytes32], enrol: [Bytes32],
        revoke: [Bytes32], allowlist: Allowlist, signers: [SigningKey]
    ) throws(TrustError) -> RootDocument {
        guard version < .max else { throw .tooManyVersions }
        let fields = Fields(
            number: version + 1, name: name, created: created, threshold: threshold,
            roots: roots.sorted(), enrol: enrol.sorted(), revoke: revoke.sorted(),
            link: link(allowlist: allowlist.hash))
        return try appending(fields, allowlist: allowlist, signers: signers)
    }

    /// The link of the next version.
    func link(allowlist: Digest) -> Link {
        Link(previous: Self.hash(current, in: meshID), allowlist: allowlist)
    }

    func appending(
        _ fields: Fields, allowlist: Allowlist, signers: [SigningKey]
    ) throws(TrustError) -> RootDocument {
        let body = fields.body
        let message = SigningContext.root.message(mesh: meshID, body: body)
        var writer = WireWriter()
        writer.append(encoded)
        Self.encode(
            Version(
                fields, body, signatures: Self.sign(message, fields.roots, signers: signers),
                earlier: Self.sign(message, current.rootKeys, signers: signers)), to: &writer)
        return try RootDocument(decoding: writer.bytes, allowlist: allowlist)
    }

    /// Decodes a document and verifies the format, keys and signatures of every version.
    ///
    /// - Parameters:
    ///   - allowlist: is ignored unless it belongs to the newest version.
    ///   - mesh: the expected mesh. Another mesh's document is refused before any signature check.
    package init(
        decoding bytes: [UInt8], allowlist: Allowlist = Allowlist([]), of mesh: MeshID? = nil
    ) throws(TrustError) {
        guard bytes.count <= Self.chainBytesMax else {
            throw .malformed(
                "root document",
                .tooLong("root document", bytes.count, limit: Self.chainBytesMax))
        }
        var reader = WireReader(bytes)
        let first = try Self.version(&reader, isFirst: true)
        let message = SigningContext.root.message(mesh: .zero, body: first.body)
        let expected = mesh
        let mesh = MeshID(Blake2b.hash(message).bytes)
        guard expected == nil || expected == mesh else { throw .notASuccessor }
        try Self.verify(first.signatures, message, version: first)
        var versions = [first]
        var last = first
        while reader.left > 0 {
            guard versions.count < Self.versionsMax else { throw .tooManyVersions }
            let next = try Self.version(&reader, isFirst: false)
            let (number, overflow) = last.number.addingReportingOverflow(1)
            guard !overflow, next.number == number, next.name == first.name,
                next.link?.previous == Self.hash(last, in: mesh)
            else { throw .notASuccessor }
            let message = SigningContext.root.message(mesh: mesh, body: next.body)
            try Self.verify(next.earlierSignatures, message, version: last)
            try Self.verify(next.signatures, message, version: next)
            versions.append(next)
            last = next
        }
        self.versions = versions
        current = last
        meshID = mesh
        let matches = last.link.map { $0.allowlist == allowlist.hash } ?? false
        self.allowlist = matches ? allowlist : Allowlist([])
    }

    /// All versions with their signatures, but without the allowlist.
    package var encoded: [UInt8] {
        var writer = WireWriter()
        for version in versions { Self.encode(version, to: &writer) }
        return writer.bytes
    }

    /// The document together with its allowlist, for links, files and the HTTP API.
    package var bundle: [UInt8] {
        var writer = WireWriter()
        writer.long(encoded)
        writer.long(allowlist.encoded)
        return writer.bytes
    }

    package static let bundleBytesMax = 8 + chainBytesMax + Allowlist.countMax * 32

    package convenience init(bundle bytes: [UInt8], of mesh: MeshID? = nil) throws(TrustError) {
        let (document, list): ([UInt8], [UInt8])
        do throws(WireError) {
            var reader = WireReader(bytes)
            document = try reader.long("root document", limit: Self.chainBytesMax)
            list = try reader.long("list of retained signatures", limit: Allowlist.countMax * 32)
            try reader.finish()
        } catch {
            throw .malformed("root document", error)
        }
        try self.init(decoding: document, allowlist: try Allowlist(decoding: list), of: mesh)
        guard hasAllowlist else { throw .wrongAllowlist }
    }

    /// A prefix of the newest version's hash, by which peers compare their documents.
    package var shortHash: [UInt8] { shortHash(of: current) }

    func shortHash(of version: Version) -> [UInt8] {
        Array(Self.hash(version, in: meshID).array.prefix(8))
    }

    /// Returns the document with this allowlist, or with an empty one if it does not match.
    package func with(_ allowlist: Allowlist) throws(TrustError) -> RootDocument {
        try RootDocument(decoding: encoded, allowlist: allowlist, of: meshID)
    }

    /// The allowlist's file name. It contains the hash, so that the old and the new list can
    /// coexist until the document's own file has been replaced.
    package var allowlistFile: String? {
        current.link.map { "honours-" + Hex.encode($0.allowlist.array.prefix(8)) }
    }

    /// Whether `other` has its allowlist, and adds versions or the missing allowlist to this one.
    package func isSucceeded(by other: RootDocument) -> Bool {
        other.hasAllowlist && isBehind(other)
    }

    /// Like `isSucceeded(by:)`, but `other` need not have its allowlist.
    package func isBehind(_ other: RootDocument) -> Bool {
        other.meshID == meshID
            && (other.version > version || (other.version == version && !hasAllowlist))
            && other.includes(self)
    }
}

extension RootDocument {
    /// The purpose of a key other than a root key.
    package enum Role: Sendable {
        case enrol
        case revoke
    }

    /// Whether a signature by a known key is still accepted.
    package enum SignatureStatus: Hashable, Sendable {
        /// The key is current, or the signed document is on the allowlist.
        case trusted
        /// The key was retired, and the signed document is not on the allowlist.
        case retired
    }

    /// Whether a signature of `body` by `key` is accepted; nil if no version lists the key.
    package func status(
        of key: Bytes32, as role: Role, of body: [UInt8], for context: SigningContext
    ) -> SignatureStatus? {
        if current.keys(of: role).contains(key) { return .trusted }
        guard versions.contains(where: { $0.keys(of: role).contains(key) }) else { return nil }
        return allowlist.contains(Allowlist.entry(of: body, for: context)) ? .trusted : .retired
    }
}

extension RootDocument.Version {
    func keys(of role: RootDocument.Role) -> [Bytes32] {
        switch role {
        case .enrol: enrolKeys
        case .revoke: revokeKeys
        }
    }
}

extension RootDocument: Hashable {
    package static func == (lhs: RootDocument, rhs: RootDocument) -> Bool {
        lhs.encoded == rhs.encoded && lhs.hasAllowlist == rhs.hasAllowlist
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(meshID) }
}
