// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// The API tokens of a site's apps, which its servers share as records. A *session* is the token of
/// a phone that was paired with the console, and its *parent* is the token that paired it.
struct SiteTokens {
    typealias Entry = (token: AppToken, author: NodeID)

    /// The tokens of this server's own site, cached until one of them changes.
    private final class Cached: Sendable {
        let tokens: [Entry]
        /// The names of revoked tokens with which applications wrote, by their hashes.
        let revoked: [Digest: String]
        /// When each token was issued, by its key, in milliseconds since 1970.
        let issued: [String: UInt64]
        /// The number of token records, including those of expired and revoked tokens.
        let recordCount: Int
        /// The authors that passed `isTrusted`. That stays true, because certificates are kept.
        let trustedAuthors: Mutex<Set<NodeID>> = Mutex([])

        init(
            _ unrevoked: [Entry], revoked: [Digest: String], issued: [String: UInt64],
            recordCount: Int
        ) {
            // A session ends with its parent, even if the revoking server never saw the session.
            let unrevokedKeys: Set<String> = Set(unrevoked.map { $0.token.key })
            tokens = unrevoked.filter { entry in
                guard let parent = SessionMark(of: entry.token)?.parentKey else { return true }
                return unrevokedKeys.contains(parent)
            }
            (self.revoked, self.issued, self.recordCount) = (revoked, issued, recordCount)
        }
    }

    /// The most tokens of a site that are valid at a time.
    private static let validMax: Int = 4096
    /// The most token records that are read, including expired and revoked ones.
    private static let recordsMax: Int = 65_536
    /// Token records are never deleted, so sessions must leave most of them to apps.
    private static let recordsForPairingMax: Int = recordsMax / 4

    let store: StoreReader

    private static func scope(of site: String) -> Scope {
        Scope(namespace: AppToken.namespace, audience: .site(site))
    }

    /// A site's tokens with the servers that created them, ordered by name.
    func all(of site: String) throws -> [Entry] {
        try site == store.defaultSite ? cached().tokens : readTokens(of: site).tokens
    }

    private func cached() throws -> Cached {
        let site: String = store.defaultSite
        return try store.cached(from: Self.scope(of: site)) { try readTokens(of: site) }
    }

    private func readTokens(of site: String) throws -> Cached {
        let scope = Self.scope(of: site)
        return try store.read { snapshot in
            var entries: [AppTokens.Entry] = []
            var revoked: [Digest: String] = [:]
            var issued: [String: UInt64] = [:]
            var after = AppToken.prefix
            while entries.count < Self.recordsMax {
                let page = try snapshot.states(
                    in: scope, from: after, including: false, limit: 256
                ).prefix { $0.key.starts(with: AppToken.prefix) }
                for (key, versions) in page {
                    issued[String(decoding: key, as: UTF8.self)] =
                        versions.first?.version.record.stamp.milliseconds
                    entries += versions.compactMap { version, _ in
                        version.record.key.utf8 == key
                            ? (version.dot.author.node, version.record.key, version.record.body)
                            : nil
                    }
                }
                guard page.count == 256, let last = page.last?.key else { break }
                after = last
            }
            if entries.count >= Self.recordsMax {
                store.reportTruncation(of: "API tokens", at: Self.recordsMax)
            }
            let unrevoked: AppTokens = try AppTokens(entries) { token in
                let key = KeyName(scope: scope, key: try RecordKey(token.revocationKey))
                let isRevoked: Bool =
                    try store.permanentRecords.revokes(token, in: scope)
                    || !snapshot.versions(of: key).isEmpty
                if isRevoked, token.isForApp, token.canWrite { revoked[token.hash] = token.name }
                return isRevoked
            }
            return Cached(
                unrevoked.all, revoked: revoked, issued: issued, recordCount: entries.count)
        }
    }

    /// The token of a secret; nil if it is unknown, expired or revoked. It compares every hash,
    /// each in constant time.
    func token(withSecret secret: String) throws -> AppToken? {
        let hash = Blake2b.hash(Array(secret.utf8))
        var found: Entry?
        let cached: Cached = try cached()
        for entry in cached.tokens where Sodium.equal(entry.token.hash.array, hash.array) {
            found = entry
        }
        guard let found, found.token.isValid(at: store.nowMs),
            try isTrusted(found.author, in: cached)
        else { return nil }
        return found.token
    }

    /// The unrevoked tokens of this site's applications.
    func appTokens() throws -> [(token: AppToken, issued: UInt64)] {
        let cached: Cached = try cached()
        return cached.tokens.filter(\.token.isForApp).map {
            ($0.token, cached.issued[$0.token.key] ?? 0)
        }
    }

    /// Finds out who has presented a secret that was refused.
    func refusal(of secret: String) throws -> (caller: ClientMonitor.Caller, hasExpired: Bool) {
        let hash: Digest = Blake2b.hash(Array(secret.utf8))
        let cached: Cached = try cached()
        if let name = cached.revoked[hash] { return (.revoked(name), false) }
        let found: Entry? = cached.tokens.first { Sodium.equal($0.token.hash.array, hash.array) }
        guard let token = found?.token, !token.isValid(at: store.nowMs) else {
            return (.unauthenticated, false)
        }
        return (token.isForApp ? .expired(token.name) : .unauthenticated, true)
    }

    /// A token grants no more than the server that created it has. Otherwise an ordinary server at
    /// the centre's site could make central servers write on its behalf.
    private func isTrusted(_ author: NodeID, in cached: Cached) throws -> Bool {
        let own = store.identity.certificate
        if author == own.node { return true }
        if cached.trustedAuthors.withLock({ $0.contains(author) }) { return true }
        let certificates = try store.certificates.all(of: author)
        let hasEnoughGrants = certificates.contains {
            // Any shard of the centre is trusted, because shards serve each other's requests.
            $0.ticket.hasGrants(of: own.ticket)
                || (own.ticket.isCentral && $0.ticket.shard != nil)
        }
        if hasEnoughGrants { cached.trustedAuthors.withLock { _ = $0.insert(author) } }
        return hasEnoughGrants
    }

    /// Whether a token that was accepted earlier has neither expired nor been revoked.
    func isValid(_ token: AppToken) throws -> Bool {
        try token.isValid(at: store.nowMs)
            && all(of: store.defaultSite).contains { $0.token == token }
    }

    func requireCapacityForSession() throws {
        guard try cached().recordCount >= Self.recordsForPairingMax else { return }
        throw StoreError.limit(
            "the site has created \(Self.recordsForPairingMax) tokens and sessions, which is the limit for pairing; sign in with a token"
        )
    }

    /// - Parameter expires: milliseconds since 1970; 0 for never.
    /// - Returns: the secret, which is not stored.
    func create(
        _ name: String, _ grants: [AppGrant], expires: UInt64, of site: String,
        using writer: StoreWriter
    ) async throws -> String {
        let valid = try all(of: site).filter { $0.token.isValid(at: store.nowMs) }
        guard !valid.contains(where: { $0.token.name == name }) else {
            throw StoreError.limit(
                "a token named '\(name)' already exists; revoke it or choose another name")
        }
        guard valid.count < Self.validMax else {
            throw StoreError.limit(
                "the site already has \(valid.count) tokens, which is the limit; revoke unused ones"
            )
        }
        let secret = Base32.encode(Sodium.random(32))
        let token = AppToken(
            name: name, hash: Blake2b.hash(Array(secret.utf8)), expires: expires, grants: grants)
        try await write([(token.key, token.encoded)], of: site, using: writer)
        return secret
    }

    /// Revokes the tokens of a name and their sessions at all servers of their site.
    ///
    /// - Returns: whether there was any.
    func revoke(named name: String, of site: String, using writer: StoreWriter) async throws -> Bool
    {
        let tokens: [AppToken] = try all(of: site).map { $0.token }
        let found: [AppToken] = tokens.filter { $0.name == name }
        if found.isEmpty { return false }
        // Revoke the sessions explicitly, because older servers do not end them with their parent.
        let parentKeys: [String?] = found.map { $0.key }
        let sessions: [AppToken] = tokens.filter {
            $0.isValid(at: store.nowMs) && parentKeys.contains(SessionMark(of: $0)?.parentKey)
        }
        try await write((found + sessions).map { ($0.revocationKey, []) }, of: site, using: writer)
        return true
    }

    private func write(
        _ entries: [(key: String, body: [UInt8])], of site: String, using writer: StoreWriter
    ) async throws {
        let writes = try entries.map { entry in
            Write(
                .put, try RecordKey(entry.key), contentType: AppToken.contentType, body: entry.body)
        }
        try await writer.write(writes, in: Self.scope(of: site))
    }
}
