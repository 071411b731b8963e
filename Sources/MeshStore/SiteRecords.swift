// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore
internal import MeshCrypto
package import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// What the servers of a site tell each other for its apps: their tokens, and where apps reach each
/// server.
extension Store {
    /// This server's site.
    package var site: String { identity.certificate.ticket.site }

    var tokenScope: Scope { Self.tokenScope(of: site) }

    private static func tokenScope(of site: String) -> Scope {
        Scope(namespace: AppToken.namespace, audience: .site(site))
    }

    // MARK: Tokens

    /// The tokens of a site with the servers where they were made, by name.
    package func tokens(of site: String) throws -> AppTokens {
        guard site == self.site else { return try readTokens(of: site) }
        // Read under the lock, so that what was read before a change is not kept after it.
        return try tokenCache.withLock { cache in
            if let cache { return cache }
            let tokens = try readTokens(of: site)
            cache = tokens
            return tokens
        }
    }

    private func readTokens(of site: String) throws -> AppTokens {
        let scope = Self.tokenScope(of: site)
        return try read { snapshot in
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
    package func token(of secret: String) throws -> AppToken? {
        let hash = Blake2b.hash(Array(secret.utf8))
        var found: (token: AppToken, author: NodeID)?
        for one in try tokens(of: site).all
        where Sodium.equal(one.token.hash.array, hash.array) {
            found = one
        }
        guard let found, found.token.stands(at: milliseconds), try isHonoured(found.author) else {
            return nil
        }
        return found.token
    }

    /// A token gives no more than the server has that made it: one of the centre's site that is not
    /// of the centre would else have central servers write for it.
    private func isHonoured(_ author: NodeID) throws -> Bool {
        let own = identity.certificate
        if author == own.node { return true }
        return try certificates(of: author).contains { $0.ticket.hasGrants(of: own.ticket) }
    }

    /// Whether a token that was found still stands.
    package func stands(_ token: AppToken) throws -> Bool {
        try token.stands(at: milliseconds) && tokens(of: site).all.contains { $0.token == token }
    }

    /// Makes a token for a site's apps.
    ///
    /// - Parameter expires: milliseconds since 1970; 0 for never.
    /// - Returns: the secret, once.
    package func makeToken(
        _ name: String, _ grants: [AppGrant], expires: UInt64, of site: String
    ) async throws -> String {
        let known = try tokens(of: site).all.filter { $0.token.stands(at: milliseconds) }
        guard !known.contains(where: { $0.token.name == name }) else {
            throw StoreError.limit("a token named '\(name)' already exists; revoke it or choose another name")
        }
        guard known.count < StoreLimits.tokens else {
            throw StoreError.limit("the site already has \(known.count) tokens, which is the limit; revoke unused ones")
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
    package func revokeTokens(named name: String, of site: String) async throws -> Bool {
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
        _ = try await write(WriteRequest(scope: Self.tokenScope(of: site), writes: writes))
    }

    // MARK: Addresses

    var statusScope: Scope {
        Scope(namespace: ContentSpecification.statusNamespace, audience: .site(site))
    }

    /// Where apps reach the servers of this site, as each says of itself.
    package func appAddresses() throws -> [NodeID: AppAddresses] {
        // Read under the lock, so that what was read before a change is not kept after it.
        try addressCache.withLock { cache in
            if let cache { return cache }
            var all: [NodeID: AppAddresses] = [:]
            let states = try list(
                statusScope, prefix: AppAddresses.prefix, after: nil, limit: 1000)
            for version in states.flatMap(\.versions) {
                // Only what a server says of itself counts.
                let author = version.dot.author.node
                guard let said = try? AppAddresses(decoding: version.record.body),
                    try AppAddresses.key(of: author) == version.record.key
                else { continue }
                all[author] = said
            }
            cache = all
            return all
        }
    }

    /// Tells the site where apps reach this server, unless that was told.
    package func tell(_ addresses: AppAddresses) async throws {
        let node = identity.certificate.node
        let known = try appAddresses()[node]
        if known ?? AppAddresses([]) == addresses { return }
        let write = Write(
            .put, try AppAddresses.key(of: node), contentType: AppAddresses.contentType,
            body: addresses.encoded)
        _ = try await self.write(WriteRequest(scope: statusScope, writes: [write]))
    }

    /// Who says that it holds the address that the site's servers share; nil if nobody has.
    package func holder(ofAddress address: String) throws -> NodeID? {
        try get(AppAddresses.key(ofShared: address), in: statusScope)?.value?.dot.author.node
    }

    /// Says that this server holds it.
    package func claim(address: String) async throws {
        let write = Write(
            .put, try AppAddresses.key(ofShared: address), contentType: AppAddresses.contentType)
        _ = try await self.write(WriteRequest(scope: statusScope, writes: [write]))
    }

    /// Says that it can hold it no more.
    package func release(address: String) async throws {
        let write = Write(.delete, try AppAddresses.key(ofShared: address))
        _ = try await self.write(WriteRequest(scope: statusScope, writes: [write]))
    }
}
