// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// What a client's token allows in one namespace, or for a key prefix in it.
package struct AppGrant: Hashable, Sendable {
    /// Each right includes the lower ones.
    package enum Right: UInt8, Comparable, Sendable {
        case read = 1
        /// Create keys, but neither change nor delete existing ones.
        case add = 2
        case write = 3

        package static func < (lhs: Right, rhs: Right) -> Bool { lhs.rawValue < rhs.rawValue }
    }

    /// A namespace, or `*` for all that are not built in.
    package let namespace: String
    package let right: Right
    /// The grant applies to keys with this prefix, which may be empty.
    package private(set) var prefix: [UInt8]

    /// Parses `NAMESPACE`, `NAMESPACE:r`, `:a` or `:w`, and `NAMESPACE:w:PREFIX`.
    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard let name = parts.first, name == "*" || Name.isValidNamespace(name) else { return nil }
        let rights: [Substring: Right] = ["r": .read, "a": .add, "w": .write, "rw": .write]
        guard let right = rights[Substring(parts.count > 1 ? String(parts[1]) : "r")] else {
            return nil
        }
        let prefix = parts.count > 2 ? Array(parts[2].utf8) : []
        guard prefix.count <= RecordKey.byteCountMax else { return nil }
        (namespace, self.right, self.prefix) = (String(name), right, prefix)
    }

    package func covers(_ name: String) -> Bool {
        namespace == name || (namespace == "*" && !name.hasPrefix("_"))
    }

    /// Whether the grant applies to a key, and so to all keys that start with it.
    package func covers(_ name: String, _ key: [UInt8]) -> Bool {
        covers(name) && key.starts(with: prefix)
    }

    /// The form that `init(_:)` parses.
    package var text: String {
        let right = [Right.read: "r", .add: "a", .write: "w"][right] ?? "r"
        let base = "\(namespace):\(right)"
        return prefix.isEmpty ? base : base + ":" + String(decoding: prefix, as: UTF8.self)
    }

    func withPrefix(_ prefix: [UInt8]) -> AppGrant? {
        var grant: AppGrant = self
        grant.prefix = prefix
        return prefix.count <= RecordKey.byteCountMax ? grant : nil
    }

    func encode(to writer: inout WireWriter) {
        writer.short(namespace.utf8)
        writer.u8(right.rawValue)
        writer.medium(prefix)
    }

    init(from reader: inout WireReader) throws(WireError) {
        namespace = String(decoding: try reader.short(), as: UTF8.self)
        guard namespace == "*" || Name.isValidNamespace(namespace) else {
            throw .invalid("namespace")
        }
        guard let right = Right(rawValue: try reader.u8()) else { throw .invalid("right") }
        self.right = right
        prefix = try reader.medium("prefix", limit: RecordKey.byteCountMax)
    }

    static func list(from reader: inout WireReader) throws(WireError) -> [AppGrant] {
        var grants: [AppGrant] = []
        for _ in 0..<(try reader.count("grants", limit: AppToken.grantsMax)) {
            grants.append(try AppGrant(from: &reader))
        }
        return grants
    }
}

/// A client's access token: the grants and the hash of the secret. Its site stores it, unless it is
/// delegated.
///
/// The article `SiteRecords` has the layout.
package struct AppToken: Hashable, Sendable {
    /// The built-in namespace that replicates a site's tokens.
    package static let namespace = "_tokens"
    package static let grantsMax = 64
    package static let contentType = "application/vnd.mesh.token"

    /// Tokens with the same name belong to the same client.
    package let name: String
    /// BLAKE2b-256 over the secret's text.
    package let hash: Digest
    /// In milliseconds since 1970, or 0 if the token never expires.
    package let expires: UInt64
    package let grants: [AppGrant]
    /// An *invitation* may delegate, and has grants with `{name}` that only its children can use.
    package let isInvitation: Bool
    /// This is set for a delegated token, and is not part of `encoded`.
    package private(set) var descent: Descent?

    package init(name: String, hash: Digest, expires: UInt64, grants: [AppGrant]) {
        precondition(Name.isValid(name) && grants.count <= Self.grantsMax, "the caller checks both")
        (self.name, self.hash, self.expires, self.grants) = (name, hash, expires, grants)
        isInvitation =
            grants.contains(where: \.allowsDelegation) && grants.contains(where: \.isTemplate)
    }

    /// Returns nil unless the parent allows the terms. The caller verifies the signature.
    package init?(_ delegation: SignedDelegation, parent: AppToken) {
        let terms: Delegation = delegation.terms
        guard terms.isAllowed(by: parent) else { return nil }
        self.init(
            name: terms.name, hash: Blake2b.hash(Array(delegation.secret.utf8)),
            expires: terms.period.upperBound, grants: terms.grants)
        descent = Descent(
            delegation: delegation, parentName: parent.name, isFromInvitation: parent.isInvitation)
    }

    private var id: String { Hex.encode(hash.array.prefix(16)) }

    package static let prefix = Array("token/".utf8)

    package var key: String { "token/" + id }
    /// A record under this key revokes the token.
    package var revocationKey: String { "revoked/" + id }

    package static let datedPrefix: String = "session/"

    package static func datedPrefix(expiring time: UInt64) -> String {
        datedPrefix + withUnsafeBytes(of: time.bigEndian) { Hex.encode(Array($0)) }
    }

    /// A session may have this key instead of `key`. Such keys are ordered by expiry.
    package var datedKey: String { Self.datedPrefix(expiring: expires) + "/" + id }
    /// A record under this key revokes a dated session, without using up a permanent record.
    package var datedRevocationKey: String { "ended/" + id }

    package func isValid(at milliseconds: UInt64) -> Bool {
        (expires == 0 || milliseconds < expires)
            && descent?.delegation.terms.hasBegun(at: milliseconds) != false
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.short(name.utf8)
        writer.append(hash)
        writer.u64(expires)
        writer.count(grants.count)
        for grant in grants { grant.encode(to: &writer) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("token version") }
        self.init(
            name: try reader.name("token"), hash: try reader.bytes32(), expires: try reader.u64(),
            grants: try AppGrant.list(from: &reader))
        try reader.finish()
    }
}

/// The tokens of a site that have not been revoked. Tokens and their revocations are write-once.
package struct AppTokens: Sendable {
    package typealias Entry = (author: NodeID, key: RecordKey, body: [UInt8])

    /// Sorted by name.
    package let all: [(token: AppToken, author: NodeID)]

    /// Decodes token records, and skips those that are malformed, revoked or under the wrong key.
    package init(_ entries: [Entry], isRevoked: (AppToken) throws -> Bool) rethrows {
        all = try entries.compactMap { entry -> (AppToken, NodeID)? in
            guard let token = try? AppToken(decoding: entry.body),
                token.key == entry.key.description || token.datedKey == entry.key.description,
                try !isRevoked(token)
            else { return nil }
            return (token, entry.author)
        }.sorted { ($0.0.name, $0.0.hash) < ($1.0.name, $1.0.hash) }
    }
}
