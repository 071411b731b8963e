// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshRules
package import MeshTrust
internal import Synchronization

/// Entry points of the types in `Services/`, which hold the logic and its documentation.
extension Store {
    /// Verifies the stored records in the background.
    package var scrubber: Scrubber { Scrubber(store: self) }

    /// The signed changes of groups and seeds.
    package var fleet: FleetChanges { FleetChanges(store: self) }

    var directory: CertificateDirectory { CertificateDirectory(store: self) }
    var repairs: RepairGate? {
        recovery.withLock { $0 }.map { RepairGate(store: self, journal: $0) }
    }
    private var bookmarks: FeedBookmarks { FeedBookmarks(store: self) }
    private var catalog: PolicyCatalog { PolicyCatalog(store: self) }
    private var peerNotes: PeerNotes { PeerNotes(store: self) }
    private var remote: Inquiries { Inquiries(store: self) }
    private var revoking: Revocations { Revocations(store: self) }
    private var siteAddresses: SiteAddresses { SiteAddresses(store: self) }
    private var siteTokens: SiteTokens { SiteTokens(store: self) }

    // MARK: RepairGate

    /// Turns the gate on. A serving node does; offline tools read whatever is there.
    package func guardRepairs(following journal: any RecoveryStatus) {
        recovery.withLock { $0 = journal }
    }

    package func isRepairing(_ scope: Scope) throws -> Bool {
        try repairs?.isRepairing(scope) ?? false
    }

    package func requireComplete(_ scope: Scope) throws { try repairs?.requireComplete(scope) }

    package func requireComplete(namespace: String, site: String?) throws {
        try repairs?.requireComplete(namespace: namespace, site: site)
    }

    // MARK: SiteTokens

    package func tokens(of site: String) throws -> AppTokens { try siteTokens.tokens(of: site) }

    package func token(of secret: String) throws -> AppToken? { try siteTokens.token(of: secret) }

    package func stands(_ token: AppToken) throws -> Bool { try siteTokens.stands(token) }

    package func makeToken(_ name: String, _ grants: [AppGrant], expires: UInt64, of site: String)
        async throws -> String
    { try await siteTokens.makeToken(name, grants, expires: expires, of: site) }

    package func revokeTokens(named name: String, of site: String) async throws -> Bool {
        try await siteTokens.revokeTokens(named: name, of: site)
    }

    // MARK: SiteAddresses

    package func appAddresses() throws -> [NodeID: AppAddresses] {
        try siteAddresses.appAddresses()
    }

    package func tell(_ addresses: AppAddresses) async throws {
        try await siteAddresses.tell(addresses)
    }

    package func holder(ofAddress address: String) throws -> NodeID? {
        try siteAddresses.holder(ofAddress: address)
    }

    package func claim(address: String) async throws {
        try await siteAddresses.claim(address: address)
    }

    package func release(address: String) async throws {
        try await siteAddresses.release(address: address)
    }

    // MARK: Inquiries

    package func ask(_ inquiry: Inquiry, to certificate: Certificate) async throws {
        try await remote.ask(inquiry, to: certificate)
    }

    package func answer(of certificate: Certificate) throws -> Inquiry.Answer? {
        try remote.answer(of: certificate)
    }

    package func inquiries() throws -> [(asker: NodeID, inquiry: Inquiry)] {
        try remote.inquiries()
    }

    package func answer(_ asker: NodeID, _ answer: Inquiry.Answer) async throws {
        try await remote.answer(asker, answer)
    }

    package var mayAsk: Bool { remote.mayAsk }

    // MARK: PolicyCatalog

    package func policy(of namespace: String) throws -> NamespacePolicy? {
        try catalog.policy(of: namespace)
    }

    package func acknowledged(of namespace: String) throws -> AckLevel {
        try catalog.acknowledged(of: namespace)
    }

    package func knownPolicies(of namespace: String) throws -> [KnownPolicy] {
        try catalog.knownPolicies(of: namespace)
    }

    package func policies() throws -> [KnownPolicy] { try catalog.policies() }

    // MARK: FeedBookmarks

    package func bookmark(
        at position: FeedPosition, of name: String, since damage: Int, _ scopes: (Scope) -> Bool
    ) throws -> Bookmark? { try bookmarks.bookmark(at: position, of: name, since: damage, scopes) }

    package func listToFollow(
        _ scope: Scope, prefix: [UInt8], limit: Int, isLast: (KeyState) -> Bool
    ) throws -> (states: [KeyState], bookmark: Bookmark) {
        try bookmarks.listToFollow(scope, prefix: prefix, limit: limit, isLast: isLast)
    }

    package func resume(
        _ bookmark: Bookmark, of epoch: [UInt8], _ scopes: (Scope) -> Bool
    ) throws -> FollowerStart? { try bookmarks.resume(bookmark, of: epoch, scopes) }

    // MARK: Revocations

    package func revocations() throws -> [Revocation] { try revoking.revocations() }

    package func revoke(
        _ revocation: Revocation, done: @escaping @Sendable (Result<Bool, StoreError>) -> Void
    ) { revoking.revoke(revocation, done: done) }

    package func bringBackRevocations() throws { try revoking.bringBackRevocations() }

    package func isRevoked(_ node: NodeID) -> Bool { revoking.isRevoked(node) }

    package func isRevoked(_ card: Certificate) -> Bool { revoking.isRevoked(card) }

    package func judgeAnew() throws { try revoking.judgeAnew() }

    package func reapplyRevocations() throws { try revoking.reapplyRevocations() }

    package func logs(of node: NodeID, before since: UInt64?) throws -> [(
        cut: Revocation.Cut, frontier: UInt64
    )] { try revoking.logs(of: node, before: since) }

    // MARK: PeerNotes

    package func remember(_ node: NodeID, at address: Address) throws {
        try peerNotes.remember(node, at: address)
    }

    package func addresses() throws -> [NodeID: Address] { try peerNotes.addresses() }

    package func depart(_ node: NodeID, words: [UInt8]?) throws {
        try peerNotes.depart(node, words: words)
    }

    package func departures() throws -> [NodeID: [UInt8]] { try peerNotes.departures() }

    package func noteUse(_ card: Certificate) throws { try peerNotes.noteUse(card) }

    package func firstUses() throws -> [[UInt8]: NodeID] { try peerNotes.firstUses() }

    package func keep(reports: [(node: NodeID, report: [UInt8], age: Duration)]) throws {
        try peerNotes.keep(reports: reports)
    }

    package func reports() throws -> [NodeID: (bytes: [UInt8], age: Duration)] {
        try peerNotes.reports()
    }

    // MARK: CertificateDirectory

    package func certificates(of node: NodeID) throws -> [Certificate] {
        try directory.certificates(of: node)
    }

    package func certificate(of node: NodeID) throws -> Certificate? {
        try directory.certificate(of: node)
    }

    package func keep(_ certificate: Certificate) throws { try directory.keep(certificate) }

    package func keepSoon(_ certificate: Certificate) throws { try directory.keepSoon(certificate) }

    package func keepLate() { directory.keepLate() }

    package func certificates() throws -> [Certificate] { try directory.certificates() }

    package func allCertificates() throws -> [Certificate] { try directory.allCertificates() }

    package func shownCertificates() throws -> [Certificate] { try directory.shownCertificates() }

    package func compareCertificates() { directory.compareCertificates() }
}
