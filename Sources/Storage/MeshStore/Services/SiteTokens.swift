// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// The API tokens of a site's apps, which its servers share as records.
struct SiteTokens {
    let store: Store

    static func scope(of site: String) -> Scope {
        Scope(namespace: AppToken.namespace, audience: .site(site))
    }

    /// The tokens of a site with the servers where they were made, by name.
    func tokens(of site: String) throws -> AppTokens {
        guard site == store.appSite else { return try readTokens(of: site) }
        return try store.caches.tokens.value { try readTokens(of: site) }
    }

    private func readTokens(of site: String) throws -> AppTokens {
        let scope = Self.scope(of: site)
        return try store.read { snapshot in
            var entries: [AppTokens.Entry] = []
            var after = AppToken.prefix
            while entries.count < StoreLimits.tokenRecords {
                let page = try snapshot.states(
                    in: scope, from: after, including: false, limit: 256
                ).prefix { $0.key.starts(with: AppToken.prefix) }
                for (key, versions) in page {
                    entries += versions.compactMap { held, _ in
                        held.record.key.utf8 == key
                            ? (held.dot.author.node, held.record.key, held.record.body) : nil
                    }
                }
                guard page.count == 256, let last = page.last?.key else { break }
                after = last
            }
            return try AppTokens(entries) { token in
                let key = KeyName(scope: scope, key: try RecordKey(token.revocationKey))
                return try !snapshot.versions(of: key).isEmpty
            }
        }
    }

    /// The token of a secret; nil for one that is not known, or counts no more. All hashes are
    /// compared, each in constant time.
    func token(of secret: String) throws -> AppToken? {
        let hash = Blake2b.hash(Array(secret.utf8))
        var found: (token: AppToken, author: NodeID)?
        for one in try tokens(of: store.appSite).all
        where Sodium.equal(one.token.hash.array, hash.array) {
            found = one
        }
        guard let found, found.token.stands(at: store.milliseconds), try isHonoured(found.author)
        else {
            return nil
        }
        return found.token
    }

    /// A token gives no more than the server has that made it: one of the centre's site that is not
    /// of the centre would else have central servers write for it.
    private func isHonoured(_ author: NodeID) throws -> Bool {
        let own = store.identity.certificate
        if author == own.node { return true }
        if store.caches.tokenAuthors.withLock({ $0.contains(author) }) { return true }
        let certificates = try store.certificates(of: author)
        let isCovered = certificates.contains {
            // Partitions serve each other's requests anyway.
            $0.ticket.hasGrants(of: own.ticket)
                || (own.ticket.isCentral && $0.ticket.partition != nil)
        }
        if isCovered { store.caches.tokenAuthors.withLock { _ = $0.insert(author) } }
        return isCovered
    }

    /// Whether a token that was found still stands.
    func stands(_ token: AppToken) throws -> Bool {
        try token.stands(at: store.milliseconds)
            && tokens(of: store.appSite).all.contains { $0.token == token }
    }

    /// Makes a token for a site's apps.
    ///
    /// - Parameter expires: milliseconds since 1970; 0 for never.
    /// - Returns: the secret, once.
    func makeToken(
        _ name: String, _ grants: [AppGrant], expires: UInt64, of site: String
    ) async throws -> String {
        let known = try tokens(of: site).all.filter { $0.token.stands(at: store.milliseconds) }
        guard !known.contains(where: { $0.token.name == name }) else {
            throw StoreError.limit(
                "a token named '\(name)' already exists; revoke it or choose another name")
        }
        guard known.count < StoreLimits.tokens else {
            throw StoreError.limit(
                "the site already has \(known.count) tokens, which is the limit; revoke unused ones"
            )
        }
        let secret = Base32.encode(Sodium.random(32))
        let token = AppToken(
            name: name, hash: Blake2b.hash(Array(secret.utf8)), expires: expires, grants: grants)
        try await write([(token.key, token.encoded)], of: site)
        return secret
    }

    /// Takes the tokens of a name back, at all servers of their site.
    ///
    /// - Returns: whether there was any.
    func revokeTokens(named name: String, of site: String) async throws -> Bool {
        let found = try tokens(of: site).all.filter { $0.token.name == name }
        if found.isEmpty { return false }
        try await write(found.map { ($0.token.revocationKey, []) }, of: site)
        return true
    }

    private func write(_ entries: [(key: String, body: [UInt8])], of site: String) async throws {
        let writes = try entries.map { entry in
            Write(
                .put, try RecordKey(entry.key), contentType: AppToken.contentType, body: entry.body)
        }
        _ = try await store.write(WriteRequest(scope: Self.scope(of: site), writes: writes))
    }
}
