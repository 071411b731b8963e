// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshCrypto
package import MeshReplication
internal import MeshStore
internal import MeshTrust

/// The tokens of applications. Every method may read the database.
///
/// A `site` of nil means this node's site.
package struct TokenRegistry: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let clock: NodeClock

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
        let token = try SiteTokens(store: store).token(withSecret: secret)
        guard token == nil ? isComplete : mayAccept else {
            throw MeshError.catchingUp("tokens and revocations")
        }
        return token
    }

    package func refusal(of secret: String) throws -> (
        caller: ClientMonitor.Caller?, reason: String?
    ) {
        try SiteTokens(store: store).refusal(of: secret)
    }

    package func remainingSeconds(of token: AppToken) -> UInt64? {
        token.expires == 0 ? nil : (token.expires - min(token.expires, store.nowMs)) / 1000
    }

    package func all(of site: String?) throws -> [TokenView] {
        let names = Dictionary(
            try store.certificates.latest().map { ($0.node, $0.ticket.fullName) },
            uniquingKeysWith: { first, _ in first })
        let listed: [SiteTokens.Entry] = try SiteTokens(store: store).all(of: try resolve(site))
            .filter { SessionMark(of: $0.token) == nil || $0.token.isValid(at: store.nowMs) }
        return listed.map { token, author in
            TokenView(
                name: token.name, allow: token.grants.map(\.text),
                expiresMs: token.expires == 0 ? nil : token.expires,
                madeAt: names[author] ?? "\(author)")
        }
    }

    /// - Returns: the token with its secret, which is not stored.
    package func create(_ wanted: TokenView, for site: String?) async throws -> TokenView {
        guard Name.isValid(wanted.name) else {
            throw MeshError(.badToken, "'\(wanted.name)' is not a valid token name")
        }
        let grants = wanted.allow.compactMap { AppGrant($0) }
        guard grants.count == wanted.allow.count, (1...AppToken.grantsMax).contains(grants.count)
        else {
            throw MeshError(
                .badToken, "a token needs 1 to \(AppToken.grantsMax) valid grants, such as orders:w"
            )
        }
        let secret = try await SiteTokens(store: store).create(
            wanted.name, grants, expires: wanted.expiresMs ?? 0, of: try resolve(site),
            using: writer)
        return TokenView(
            name: wanted.name, allow: grants.map(\.text), expiresMs: wanted.expiresMs,
            secret: secret)
    }

    /// Issues a token that is at most as strong as the client's own. Does no I/O.
    package func delegate(_ request: DelegationRequest, by access: Access) throws -> DelegatedToken
    {
        guard let parent = access.appToken, parent.mayDelegate else {
            throw MeshError.denied("delegating", needs: "\(Delegation.namespace):w")
        }
        let terms = try Delegation(
            request, by: parent, site: store.defaultSite,
            randomName: Base32.encode(Sodium.random(10)), now: store.nowMs)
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
        guard
            try await SiteTokens(store: store).revoke(
                named: name, of: try resolve(site), using: writer)
        else {
            guard isComplete else { throw MeshError.catchingUp("tokens") }
            throw MeshError(.notFound, "no token is named '\(name)' (run: meshctl token list)")
        }
    }

    func resolve(_ site: String?) throws -> String {
        if let site { try ScopeResolver(store: store).requireHeld(site: site) }
        return site ?? store.defaultSite
    }
}
