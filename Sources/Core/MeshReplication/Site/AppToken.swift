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

    /// The keys that a grant may write. Each case includes the earlier ones.
    package enum Reach: Comparable, Hashable, Sendable {
        case noKeys
        case newKeys
        /// Also the keys whose values all have the client as their writer.
        case ownKeys
        case allKeys
    }

    private static let reaches: [(letters: String, reach: Reach)] = [
        ("r", .noKeys), ("a", .newKeys), ("o", .ownKeys), ("w", .allKeys), ("rw", .allKeys),
    ]
    /// A limited grant is encoded as the prefix of a grant for this namespace, which has no
    /// records. Older servers therefore accept its token or amendment, and grant nothing for it.
    private static let carrier: String = "_limited"

    /// A namespace, or `*` for all that are not built in.
    package let namespace: String
    package let reach: Reach
    /// The longest time to live of a value that it writes, and the default.
    package let ttlCap: RetentionPeriod?
    /// The grant applies to keys with this prefix, which may be empty.
    package private(set) var prefix: [UInt8]

    package var right: Right { reach == .allKeys ? .write : reach == .noKeys ? .read : .add }

    /// `UInt32.max` if it may write permanent values.
    package var ttlSecondsMax: UInt32 { ttlCap?.seconds ?? UInt32.max }

    private var isLimited: Bool { reach == .ownKeys || ttlCap != nil }

    /// Parses `NAMESPACE[:RIGHT[+TTL][:PREFIX]]`, where the right is `r`, `a`, `o` or `w`.
    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard let name = parts.first, name == "*" || Name.isValidNamespace(name) else { return nil }
        let terms: [Substring] = (parts.count > 1 ? String(parts[1]) : "r")
            .split(separator: "+", maxSplits: 1, omittingEmptySubsequences: false)
        guard let reach = Self.reaches.first(where: { $0.letters == terms[0] })?.reach else {
            return nil
        }
        let cap: RetentionPeriod? = terms.count > 1 ? RetentionPeriod(String(terms[1])) : nil
        if terms.count > 1 {
            guard reach != .noKeys, Lifetime.validSeconds.contains(cap?.seconds ?? 0) else {
                return nil
            }
        }
        namespace = String(name)
        self.reach = reach
        ttlCap = cap
        prefix = parts.count > 2 ? Array(parts[2].utf8) : []
        guard namespace != Self.carrier, !(isLimited && isBuiltIn),
            encodedPrefix.count <= RecordKey.byteCountMax
        else { return nil }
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
        textWithoutPrefix + (prefix.isEmpty ? "" : ":" + String(decoding: prefix, as: UTF8.self))
    }

    private var textWithoutPrefix: String {
        let letters: String = Self.reaches.first { $0.reach == reach }?.letters ?? "r"
        let cap: String = ttlCap.map { "+\($0)" } ?? ""
        return "\(namespace):\(letters)\(cap)"
    }

    private var encodedPrefix: [UInt8] {
        guard isLimited else { return prefix }
        // The placeholder makes older servers, too, treat a token that delegates as an invitation.
        let mark: [UInt8] = reach == .ownKeys ? Self.placeholder : []
        return mark + Array("\(textWithoutPrefix):".utf8) + prefix
    }

    func withPrefix(_ prefix: [UInt8]) -> AppGrant? {
        var grant: AppGrant = self
        grant.prefix = prefix
        return grant.encodedPrefix.count <= RecordKey.byteCountMax ? grant : nil
    }

    func encode(to writer: inout WireWriter) {
        writer.short((isLimited ? Self.carrier : namespace).utf8)
        writer.u8(isLimited ? Right.write.rawValue : right.rawValue)
        writer.medium(encodedPrefix)
    }

    private init(from reader: inout WireReader) throws(WireError) {
        namespace = String(decoding: try reader.short(), as: UTF8.self)
        guard namespace == "*" || Name.isValidNamespace(namespace) else {
            throw .invalid("namespace")
        }
        guard let right = Right(rawValue: try reader.u8()) else { throw .invalid("right") }
        reach = right == .write ? .allKeys : right == .add ? .newKeys : .noKeys
        ttlCap = nil
        prefix = try reader.medium("prefix", limit: RecordKey.byteCountMax)
    }

    /// The limited grant that this one carries; nil if it carries none, or one of a later release.
    private var carried: AppGrant? {
        guard namespace == Self.carrier, reach == .allKeys else { return nil }
        let start: Int = prefix.starts(with: Self.placeholder) ? Self.placeholder.count : 0
        let grant: AppGrant? = AppGrant(String(decoding: prefix[start...], as: UTF8.self))
        return grant?.isLimited == true && grant?.encodedPrefix == prefix ? grant : nil
    }

    static func list(from reader: inout WireReader) throws(WireError) -> [AppGrant] {
        try (0..<reader.count("grants", limit: AppToken.grantsMax)).map { _ throws(WireError) in
            let grant = try AppGrant(from: &reader)
            return grant.carried ?? grant
        }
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
    /// An *invitation* may delegate, and has grants that only its children can use: those with
    /// `{name}`, and those for a client's own keys.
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
