// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshCrypto
package import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// The tokens of applications. Every method may read the database.
///
/// A `site` of nil means this node's site.
package struct TokenRegistry: Sendable {
    private static let pageSize: Int = 4096

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private var tokens: SiteTokens { SiteTokens(store: store) }
    let clock: any NodeClock

    /// Detects later changes to tokens or policies. To cache a lookup, get this value first, so
    /// that a change during the lookup invalidates the result. Does no I/O.
    package var validity: AccessValidity? { AccessValidity(store) }

    /// The valid token that has this secret, if any.
    ///
    /// - Throws: `MeshError` if the token or its revocation may not have arrived yet.
    package func token(withSecret secret: String) throws -> AppToken? {
        // These are read first, because the lookup may miss records that arrive during it.
        let isComplete = store.accessScopes.hasAllTokens
        let mayAccept = store.accessScopes.mayAcceptTokens(uptime: clock.uptime)
        let token = try tokens.token(withSecret: secret)
        guard token == nil ? isComplete : mayAccept else {
            throw MeshError.catchingUp("tokens and revocations", in: store)
        }
        return token
    }

    package func refusal(of secret: String) throws -> (
        caller: ClientMonitor.Caller?, reason: String?
    ) {
        try tokens.refusal(of: secret)
    }

    /// Returns nil for a stored token, because that may be extended.
    package func remainingSecondsMax(of token: AppToken) -> UInt64? {
        token.descent == nil ? nil : (token.expires - min(token.expires, store.nowMs)) / 1000
    }

    package func all(of site: String?) throws -> [TokenView] {
        try views(of: try resolve(site), authors: try serverNames())
    }

    /// One page of the tokens of all sites that this server holds. No site spans two pages.
    package func page(after previous: String?) throws -> TokensView {
        guard store.accessScopes.hasAllTokens else {
            throw MeshError.catchingUp("tokens", in: store)
        }
        let authors: [NodeID: String] = try serverNames()
        var page = TokensView(tokens: [])
        for site in try tokens.sites() where site > previous ?? "" {
            page.tokens += try views(of: site, authors: authors)
            if page.tokens.count >= Self.pageSize {
                page.next = site
                break
            }
        }
        return page
    }

    private func serverNames() throws -> [NodeID: String] {
        Dictionary(
            try store.certificates.latest().map { ($0.node, $0.ticket.fullName) },
            uniquingKeysWith: { first, _ in first })
    }

    private func views(of site: String, authors: [NodeID: String]) throws -> [TokenView] {
        let records: TokenRecords = try tokens.records(of: site)
        let listed: [SiteTokens.Entry] = records.tokens
            .filter { SessionMark(of: $0.token) == nil || $0.token.isValid(at: store.nowMs) }
        return listed.map { token, author in
            var view = TokenView(
                name: token.name, allow: token.grants.map(\.text),
                expiresMs: token.expires == 0 ? nil : token.expires,
                madeAt: authors[author] ?? "\(author)")
            view.site = site
            view.hash = "\(token.hash)"
            view.issuedMs = records.issued(token)
            return view
        }
    }

    /// - Returns: the token with its secret, unless the caller has chosen one and given its hash.
    package func create(_ wanted: TokenView, for site: String?) async throws -> TokenView {
        guard Name.isValid(wanted.name) else {
            throw MeshError(.badToken, "'\(wanted.name)' is not a valid token name")
        }
        let grants: [AppGrant] = try Self.grants(wanted.allow)
        let expires: UInt64 = wanted.expiresMs ?? 0
        try checkUnit(of: expires)
        var created: TokenView = wanted
        created.allow = grants.map(\.text)
        if let text = wanted.hash {
            guard let hash = Hex.decode(text).flatMap({ Digest($0) }) else {
                throw MeshError(.badToken, "a hash has 64 hexadecimal digits")
            }
            try await tokens.add(
                AppToken(name: wanted.name, hash: hash, expires: expires, grants: grants),
                to: try resolve(site), using: writer)
        } else {
            created.secret = try await tokens.create(
                wanted.name, grants, expires: expires, of: try resolve(site), using: writer)
        }
        return created
    }

    /// Changes a token's expiry or grants, and keeps its secret.
    package func amend(named name: String, _ change: TokenChange, of site: String?) async throws {
        var changes: [TokenAmendment.Change] = []
        if let allow = change.allow { changes.append(.grants(try Self.grants(allow))) }
        if change.suspend == true {
            guard change.expiresMs == nil else {
                throw MeshError(.badToken, "give either suspend or expires_ms")
            }
            changes.append(.expiry(TokenAmendment.suspension))
        } else if let expiry = change.expiresMs {
            try checkUnit(of: expiry)
            // Otherwise an administrator's slow clock could end the tokens of the whole fleet.
            guard expiry == 0 || expiry > store.nowMs else {
                throw MeshError(.badToken, "the new expiry is in the past; check your clock")
            }
            changes.append(.expiry(expiry))
        }
        guard store.accessScopes.hasAllTokens else {
            throw MeshError.catchingUp("tokens", in: store)
        }
        guard try await tokens.amend(named: name, changes, of: try resolve(site), using: writer)
        else { throw Self.unknown(name) }
    }

    private static func grants(_ texts: [String]) throws -> [AppGrant] {
        let grants: [AppGrant] = texts.compactMap { AppGrant($0) }
        guard grants.count == texts.count, (1...AppToken.grantsMax).contains(grants.count) else {
            throw MeshError(
                .badToken, "a token needs 1 to \(AppToken.grantsMax) valid grants, such as orders:w"
            )
        }
        if let objection = SystemNamespaces.objection(to: grants) {
            throw MeshError(.badToken, objection)
        }
        return grants
    }

    /// Refuses a duration, and a time in seconds, microseconds or nanoseconds.
    private func checkUnit(of expiry: UInt64) throws {
        let digits: Int = String(expiry).count
        let isTooSmall: Bool = expiry != 0 && digits <= 11 && expiry < store.nowMs
        // Larger numbers, such as the largest integer of a language, may stand for "never".
        let isTooLarge: Bool = [16, 19].contains(digits) && String(expiry) < "5"
        guard isTooSmall || isTooLarge else { return }
        throw MeshError(
            .badToken, "expires_ms must be a time in milliseconds since 1970, not \(expiry)")
    }

    private static func unknown(_ name: String) -> MeshError {
        MeshError(.notFound, "no token is named '\(name)' (run: meshctl token list)")
    }

    /// Issues a token that is at most as strong as the client's own.
    package func delegate(_ request: DelegationRequest, by access: Access) throws -> DelegatedToken
    {
        guard let parent = access.appToken, parent.mayDelegate else {
            throw MeshError.denied("delegating", needs: "\(Delegation.namespace):w")
        }
        let keptName: String? = try request.previous.map {
            try tokens.name(ofPrevious: $0, of: parent)
        }
        let terms = try Delegation(
            request, by: parent, site: store.defaultSite,
            defaultName: keptName ?? Base32.encode(Sodium.random(10)), now: store.nowMs)
        guard
            let signed = SignedDelegation(
                terms, key: store.identity.nodeKey, mesh: store.identity.root.meshID)
        else {
            throw MeshError(
                .badToken,
                "the token would exceed \(SignedDelegation.termsBytesMax) bytes; allow fewer or shorter grants"
            )
        }
        return DelegatedToken(
            name: terms.name, secret: signed.secret, allow: terms.grants.map(\.text),
            expiresMs: terms.period.upperBound, maxBytes: terms.limits.bodyBytes,
            rate: terms.limits.rate)
    }

    package func revoke(named name: String, of site: String?) async throws {
        let isComplete = store.accessScopes.hasAllTokens
        guard try await tokens.revoke(named: name, of: try resolve(site), using: writer) else {
            guard isComplete else { throw MeshError.catchingUp("tokens", in: store) }
            throw Self.unknown(name)
        }
    }

    func resolve(_ site: String?) throws -> String {
        if let site { try ScopeResolver(store: store).requireHeld(site: site) }
        return site ?? store.defaultSite
    }
}
