// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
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
        let records: TokenRecords
        /// The authors that passed `isTrusted`. That stays true, because certificates are kept.
        let trustedAuthors: Mutex<Set<NodeID>> = Mutex([])

        init(_ records: TokenRecords) { self.records = records }
    }

    /// The most tokens of a site that are valid at a time.
    private static let validMax: Int = 4096
    /// Sessions get dated keys once a site has this many undated records, which leaves the rest to
    /// apps. Until then they get undated keys.
    private static let sessionRecordsMax: Int = TokenRecords.countMax / 4

    let store: StoreReader

    private static func scope(of site: String) -> Scope {
        Scope(namespace: AppToken.namespace, audience: .site(site))
    }

    /// A site's tokens with the servers that created them, ordered by name.
    func all(of site: String) throws -> [Entry] { try records(of: site).tokens }

    /// The sorted names of the sites whose token records this server holds.
    func sites() throws -> [String] {
        try store.scopes().filter { $0.namespace == AppToken.namespace }.compactMap(\.siteName)
            .sorted()
    }

    func records(of site: String) throws -> TokenRecords {
        try site == store.defaultSite
            ? cached().records : TokenRecords(of: Self.scope(of: site), in: store) { _ in true }
    }

    private func cached() throws -> Cached {
        let scope: Scope = Self.scope(of: store.defaultSite)
        func load() throws -> Cached {
            Cached(try TokenRecords(of: scope, in: store, mayAmend: isTrusted(_:)))
        }
        let cached: Cached = try store.cached(from: scope, load)
        if cached.records.horizon <= store.nowMs { return cached }
        // The clock has stepped back, so sessions that were skipped may be valid again.
        store.dropCaches()
        return try store.cached(from: scope, load)
    }

    /// The token of a secret; nil if it is unknown, expired or revoked.
    func token(withSecret secret: String) throws -> AppToken? {
        guard let delegation = SignedDelegation(secret: secret) else {
            return try storedToken(withHash: Blake2b.hash(Array(secret.utf8)))
        }
        return try verified(delegation).flatMap { $0.isValid(at: store.nowMs) ? $0 : nil }
    }

    /// Checks everything but the time.
    private func verified(_ delegation: SignedDelegation) throws -> AppToken? {
        guard let parent = try parent(of: delegation),
            delegation.isSigned(in: store.identity.root.meshID)
        else { return nil }
        return AppToken(delegation, parent: parent)
    }

    /// The name of a token that `parent` has issued, which may have expired. Its grants do not
    /// matter, because the new token gets the parent's current ones.
    func name(ofPrevious secret: String, of parent: AppToken) throws -> String {
        func refusal(_ reason: String) -> MeshError {
            MeshError(.forbidden, "the previous token \(reason); omit it to get a new name")
        }
        guard let delegation = SignedDelegation(secret: secret),
            delegation.isSigned(in: store.identity.root.meshID)
        else { throw refusal("is not a delegated token of this mesh") }
        guard delegation.terms.parent == parent.hash else {
            throw refusal("came from another invitation or parent")
        }
        guard try self.parent(of: delegation) != nil else {
            throw refusal("came from a server that is revoked, or is not of this site")
        }
        guard delegation.terms.isRenewable(at: store.nowMs) else {
            throw refusal("expired over \(Delegation.renewalDays) days ago, or is not valid yet")
        }
        return delegation.terms.name
    }

    /// Returns nil unless the parent is valid here, and the issuer could store a token here now.
    private func parent(of delegation: SignedDelegation) throws -> AppToken? {
        let site: String = store.defaultSite
        guard delegation.terms.site == site,
            let parent = try storedToken(withHash: delegation.terms.parent),
            try isTrusted(delegation.issuer, in: cached())
        else { return nil }
        if delegation.issuer == store.identity.certificate.node { return parent }
        let certificates: [Certificate] = try store.certificates.all(of: delegation.issuer)
        let mayIssue: Bool =
            certificates.contains { $0.allows(.write, Self.scope(of: site)) }
            && !certificates.contains { store.revoked.contains($0) }
        return mayIssue ? parent : nil
    }

    /// Compares every hash, each in constant time.
    private func storedToken(withHash hash: Digest) throws -> AppToken? {
        var found: Entry?
        let cached: Cached = try cached()
        for entry in cached.records.tokens where Sodium.equal(entry.token.hash.array, hash.array) {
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
        return cached.records.tokens.filter(\.token.isForApp).map {
            ($0.token, cached.records.issued($0.token) ?? 0)
        }
    }

    /// Finds out who has presented a secret that was refused. The caller is nil for a delegated
    /// token, whose end is no sign of a fault.
    func refusal(of secret: String) throws -> (caller: ClientMonitor.Caller?, reason: String?) {
        let expired: String = "the token has expired; a valid token is required"
        if let delegation = SignedDelegation(secret: secret) {
            if delegation.terms.period.upperBound <= store.nowMs { return (nil, expired) }
            guard try verified(delegation)?.isValid(at: store.nowMs) == false else {
                return (nil, nil)
            }
            return (nil, "the token is not valid yet; check the clocks of this site's servers")
        }
        let hash: Digest = Blake2b.hash(Array(secret.utf8))
        let cached: Cached = try cached()
        if let name = cached.records.revoked[hash] { return (.revoked(name), nil) }
        let found: Entry? = cached.records.tokens.first {
            Sodium.equal($0.token.hash.array, hash.array)
        }
        guard let token = found?.token, !token.isValid(at: store.nowMs) else {
            return (.unauthenticated, nil)
        }
        return (token.isForApp ? .expired(token.name) : .unauthenticated, expired)
    }

    private func isTrusted(_ author: NodeID, in cached: Cached) throws -> Bool {
        if cached.trustedAuthors.withLock({ $0.contains(author) }) { return true }
        guard try isTrusted(author) else { return false }
        cached.trustedAuthors.withLock { _ = $0.insert(author) }
        return true
    }

    /// A token grants no more than the server that created it has. Otherwise an ordinary server at
    /// the centre's site could make central servers write on its behalf.
    private func isTrusted(_ author: NodeID) throws -> Bool {
        let own = store.identity.certificate
        if author == own.node { return true }
        return try store.certificates.all(of: author).contains {
            // Any shard of the centre is trusted, because shards serve each other's requests.
            $0.ticket.hasGrants(of: own.ticket)
                || (own.ticket.isCentral && $0.ticket.shard != nil)
        }
    }

    /// Whether a token that was accepted earlier is still valid, and has lost none of its grants.
    func isValid(_ token: AppToken) throws -> Bool {
        if let delegation = token.descent?.delegation {
            return try token.isValid(at: store.nowMs)
                && parent(of: delegation).map(delegation.terms.isAllowed) == true
        }
        return try all(of: store.defaultSite).contains { current, _ in
            current.hash == token.hash && current.isValid(at: store.nowMs)
                && current.keepsGrants(of: token)
        }
    }

    /// Limits the dated records that a read cannot skip yet.
    func requireCapacityForSession() throws {
        let now: UInt64 = store.nowMs
        let count: Int = try cached().records.datedExpiries.count { $0 > now }
        guard count >= Self.sessionRecordsMax else { return }
        throw StoreError.limit(
            "the site has \(count) sessions that have not reached their expiry, counting revoked ones; sign in with a token until some expire"
        )
    }

    /// - Parameter expires: milliseconds since 1970; 0 for never.
    /// - Returns: the secret, which is not stored.
    func create(
        _ name: String, _ grants: [AppGrant], expires: UInt64, of site: String,
        using writer: StoreWriter
    ) async throws -> String {
        let secret: String = Base32.encode(Sodium.random(32))
        let token = AppToken(
            name: name, hash: Blake2b.hash(Array(secret.utf8)), expires: expires, grants: grants)
        try await add(token, to: site, using: writer)
        return secret
    }

    func add(_ token: AppToken, to site: String, using writer: StoreWriter) async throws {
        let records: TokenRecords = try records(of: site)
        let valid = records.tokens.filter { $0.token.isValid(at: store.nowMs) }
        guard !valid.contains(where: { $0.token.name == token.name }) else {
            throw StoreError.limit(
                "a token named '\(token.name)' already exists; revoke it or choose another name")
        }
        guard valid.count < Self.validMax else {
            throw StoreError.limit(
                "the site already has \(valid.count) tokens, which is the limit; revoke unused ones"
            )
        }
        let isDated: Bool =
            records.undatedCount >= Self.sessionRecordsMax && token.expires != 0
            && SessionMark(of: token) != nil
        let key: String = isDated ? token.datedKey : token.key
        try await write([(key, token.encoded)], of: site, using: writer)
    }

    /// Changes the current tokens of a name. One that is suspended or loses a grant also loses its
    /// sessions.
    ///
    /// - Returns: whether there was any.
    func amend(
        named name: String, _ changes: [TokenAmendment.Change], of site: String,
        using writer: StoreWriter
    ) async throws -> Bool {
        let records: TokenRecords = try records(of: site)
        let now: UInt64 = store.nowMs
        let found: [AppToken] = records.current(named: name, at: now)
        var entries: [(key: String, body: [UInt8])] = []
        // They share one revision, so that those which are suspended together return together.
        let last: UInt64 =
            found.compactMap { records.amendments[$0.hash]?.max()?.revision }.max() ?? 0
        for token in found {
            guard last < .max, records.amendmentCount + changes.count < TokenRecords.countMax else {
                throw StoreError.limit("'\(name)' cannot be changed again; create a new token")
            }
            let amendments: [TokenAmendment] =
                changes
                .map { TokenAmendment(of: token.hash, revision: max(now, last + 1), $0) }
                .filter { token.amended(by: [$0]) != token }
            entries += amendments.map { ($0.key, $0.encoded) }
            let amended: AppToken = token.amended(by: amendments)
            if amended.isSuspended || !amended.keepsGrants(of: token) {
                entries += records.sessions(of: [token], at: now).map {
                    (records.revocationKey(of: $0), [])
                }
            }
        }
        if !entries.isEmpty { try await write(entries, of: site, using: writer) }
        return !found.isEmpty
    }

    /// Revokes the tokens of a name and their sessions at all servers of their site.
    ///
    /// - Returns: whether there was any.
    func revoke(named name: String, of site: String, using writer: StoreWriter) async throws -> Bool
    {
        let records: TokenRecords = try records(of: site)
        let tokens: [AppToken] = records.tokens.map { $0.token }
        let found: [AppToken] = tokens.filter { $0.name == name }
        if found.isEmpty { return false }
        try await write(found.map { (records.revocationKey(of: $0), []) }, of: site, using: writer)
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
