// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What an app's token allows in one namespace, or in a part of it.
package struct AppGrant: Hashable, Sendable {
    /// What an app may do; each includes what stands before it.
    package enum Right: UInt8, Comparable, Sendable {
        /// Read.
        case read = 1
        /// Write keys that hold nothing, and neither change nor delete what is there.
        case add = 2
        /// Write, change and delete.
        case write = 3

        /// Less is less.
        package static func < (lhs: Right, rhs: Right) -> Bool { lhs.rawValue < rhs.rawValue }
    }

    /// The namespace, or `*` for every one of apps.
    package let namespace: String
    /// What the app may do there.
    package let right: Right
    /// With what the keys begin that the grant is about; empty for all.
    package let prefix: [UInt8]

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

    /// Whether the grant speaks of a namespace; the mesh's own is never meant by `*`.
    package func covers(_ name: String) -> Bool {
        namespace == name || (namespace == "*" && !name.hasPrefix("_"))
    }

    /// Whether it speaks of all keys that begin so.
    package func covers(_ name: String, _ key: [UInt8]) -> Bool {
        covers(name) && key.starts(with: prefix)
    }

    /// The grant as it is written.
    package var text: String {
        let right = [Right.read: "r", .add: "a", .write: "w"][right] ?? "r"
        let words = "\(namespace):\(right)"
        return prefix.isEmpty ? words : words + ":" + String(decoding: prefix, as: UTF8.self)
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
}

/// A token of an app, as the servers of its site know it: what it allows, and the hash of its
/// secret.
///
/// Layout: the article `SiteRecords`.
package struct AppToken: Hashable, Sendable {
    /// The namespace in which the servers of a site tell each other of its tokens.
    package static let namespace = "_tokens"
    /// Most grants of a token.
    package static let grantsMax = 64
    /// The media type of its record.
    package static let contentType = "application/vnd.mesh.token"

    /// Its name; those of one name are one app's.
    package let name: String
    /// BLAKE2b-256 over the secret's text.
    package let hash: Digest
    /// Milliseconds since 1970 from which on it counts no more; 0 for never.
    package let expires: UInt64
    /// What it allows.
    package let grants: [AppGrant]

    /// Names a token.
    package init(name: String, hash: Digest, expires: UInt64, grants: [AppGrant]) {
        precondition(Name.isValid(name) && grants.count <= Self.grantsMax, "the caller checks both")
        (self.name, self.hash, self.expires, self.grants) = (name, hash, expires, grants)
    }

    /// What tells it from others in keys: the first half of its hash.
    private var id: String { Hex.encode(hash.array.prefix(16)) }

    /// With what the keys of all tokens begin.
    package static let prefix = Array("token/".utf8)

    /// Under which key it is written.
    package var key: String { "token/" + id }
    /// Under which key is written that it was taken back.
    package var revocationKey: String { "revoked/" + id }

    /// Whether it counts at a time.
    package func stands(at milliseconds: UInt64) -> Bool { expires == 0 || milliseconds < expires }

    /// The body of its record.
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

    /// Decodes the body of a record.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        guard try reader.u8() == 1 else { throw .invalid("token version") }
        name = try reader.name("token")
        hash = try reader.bytes32()
        expires = try reader.u64()
        var grants: [AppGrant] = []
        for _ in 0..<(try reader.count("grants", limit: Self.grantsMax)) {
            grants.append(try AppGrant(from: &reader))
        }
        self.grants = grants
        try reader.finish()
    }
}

/// The tokens of a site that count, by what its servers have written.
///
/// A token is written once and never changed, and so is the word that it was taken back.
package struct AppTokens: Sendable {
    /// What a record says, and who wrote it.
    package typealias Entry = (author: NodeID, key: RecordKey, body: [UInt8])

    /// By name.
    package let all: [(token: AppToken, author: NodeID)]

    /// Judges the records of a site's tokens.
    ///
    /// - Parameter isRevoked: whether it is written that one was taken back.
    package init(_ entries: [Entry], isRevoked: (AppToken) throws -> Bool) rethrows {
        all = try entries.compactMap { entry -> (AppToken, NodeID)? in
            guard let token = try? AppToken(decoding: entry.body),
                token.key == entry.key.description, try !isRevoked(token)
            else { return nil }
            return (token, entry.author)
        }.sorted { ($0.0.name, $0.0.hash) < ($1.0.name, $1.0.hash) }
    }
}
