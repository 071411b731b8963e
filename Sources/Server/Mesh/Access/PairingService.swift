// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Pairs a device, such as a phone, with the web console. The device opens a link that contains a
/// single-use code, and receives a read-only session token. Every method may read the database.
///
/// Codes are kept only in this server's memory, because a replicated code could be used once on
/// every server. Each code has `SessionTerms`: the future session's name, permissions and expiry.
///
/// A session is stored as an ordinary token. The token's last grant is a `SessionMark`, which
/// permits nothing. The mark records which token requested the pairing (the parent), and whether
/// the browser may store the session. Responses hide the mark with `dropLast()`.
package final class PairingService: Sendable {
    private static let defaultLinkSeconds: Int = 300
    package static let linkSecondsMax: Int = 900
    private static let codeBytes: Int = 20

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let registry: TokenRegistry
    private let clock: any NodeClock
    private let pendingLinks: Mutex<PendingLinks> = Mutex(PendingLinks())

    init(writer: StoreWriter, clock: any NodeClock) {
        (self.writer, self.clock) = (writer, clock)
        registry = TokenRegistry(writer: writer, clock: clock)
    }

    private var tokens: SiteTokens { SiteTokens(store: store) }

    package static func newCode() -> (code: String, hash: [UInt8]) {
        let code: String = Base32.encode(Sodium.random(codeBytes))
        return (code, Blake2b.hash(Array(code.utf8)).bytes.array)
    }

    /// Makes a code valid at this server. `origins` finds where a device can use it, and
    /// `isPersistent` says whether the device's browser may store the session.
    package func offer(
        _ request: PairingRequest, codeHash: [UInt8], by access: Access, isPersistent: Bool,
        origins: () throws -> [String]
    ) throws -> PairingOffer {
        guard let hash = Bytes32(codeHash) else {
            throw MeshError(.badToken, "the code's hash is malformed")
        }
        let terms = try SessionTerms(
            request, by: access, isPersistent: isPersistent, suffix: Hex.encode(Sodium.random(3)),
            now: store.nowMs)
        let seconds: Int = request.linkSeconds ?? Self.defaultLinkSeconds
        guard (1...Self.linkSecondsMax).contains(seconds) else {
            throw MeshError(.badTTL, "link_seconds must be 1 to \(Self.linkSecondsMax)")
        }
        try tokens.requireCapacityForSession()
        let session = SessionView(
            name: terms.name, allow: terms.grants.dropLast().map(\.text), expiresMs: terms.expires,
            pairedBy: terms.parent?.name, persistent: isPersistent)
        let offer = PairingOffer(session: session, origins: try origins(), linkSeconds: seconds)
        let existingSessions: [SessionMark] = try validTokens(ofSite: nil).compactMap {
            SessionMark(of: $0)
        }
        try pendingLinks.withLock {
            try $0.add(
                terms, as: Digest(hash), lasting: .seconds(seconds),
                existingSessions: existingSessions, now: clock.uptime)
        }
        return offer
    }

    /// Starts the session of a code. The code stays valid if the session cannot be stored.
    package func redeem(_ code: String) async throws -> (token: TokenView, access: Access) {
        let hash: Digest = Blake2b.hash(Array(code.utf8))
        let invalid = MeshError(
            .unauthorised, "the pairing link has expired, or was used or cancelled; get a new one")
        guard let terms = pendingLinks.withLock({ $0.claim(hash, now: clock.uptime) }) else {
            throw invalid
        }
        defer { pendingLinks.withLock { $0.release(hash) } }
        if let parent = terms.parent, try !tokens.isValid(parent) { throw invalid }
        let secret: String = try await tokens.create(
            terms.name, terms.grants, expires: terms.expires, of: store.defaultSite, using: writer)
        pendingLinks.withLock { $0.remove(hash) }
        guard let token = try tokens.token(withSecret: secret) else { throw invalid }
        let view = TokenView(
            name: token.name, allow: token.grants.map(\.text), expiresMs: token.expires,
            secret: secret)
        return (view, .token(token))
    }

    /// The sessions that the client may revoke.
    package func sessions(of site: String?, as access: Access) throws -> [SessionView] {
        guard access.isAdmin || site == nil || site == store.defaultSite else {
            throw MeshError(.forbidden, "only the admin socket manages another site's sessions")
        }
        let all: [AppToken] = try validTokens(ofSite: site)
        let names: [String: String] = Dictionary(all.map { ($0.key, $0.name) }) { name, _ in name }
        return all.compactMap { token -> SessionView? in
            guard let mark = SessionMark(of: token),
                access == .token(token) || Self.mayManageSession(access, pairedBy: mark.parentKey)
            else { return nil }
            return SessionView(
                name: token.name, allow: token.grants.dropLast().map(\.text),
                expiresMs: token.expires, pairedBy: mark.parentKey.flatMap { names[$0] },
                persistent: mark.isPersistent)
        }
    }

    /// Revokes a session, or cancels the link that would start it.
    package func revoke(named name: String, of site: String?, as access: Access) async throws {
        let wasPending: Bool = try pendingLinks.withLock { links in
            try links.cancel {
                $0.name == name && Self.mayManageSession(access, pairedBy: $0.parent?.key)
            }
        }
        if try sessions(of: site, as: access).contains(where: { $0.name == name }) {
            try await registry.revoke(named: name, of: site)
        } else if !wasPending {
            throw MeshError(.notFound, "no session that you may revoke is named '\(name)'")
        }
    }

    private static func mayManageSession(_ access: Access, pairedBy parentKey: String?) -> Bool {
        access.operatorRight == .write || (parentKey != nil && parentKey == access.appToken?.key)
    }

    /// A nil site means this server's default site.
    private func validTokens(ofSite site: String?) throws -> [AppToken] {
        try tokens.all(of: try registry.resolve(site)).map(\.token)
            .filter { $0.isValid(at: store.nowMs) }
    }
}
