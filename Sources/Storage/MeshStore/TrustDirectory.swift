// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust
internal import Synchronization

/// The stored certificates and revocations, as one transaction sees them.
package protocol TrustRows {
    func certificateRows(of node: NodeID) throws -> [[UInt8]]

    /// All certificates; the node is nil if its column is corrupt.
    func certificateRows() throws -> [(node: NodeID?, bytes: [UInt8])]

    /// All revocations, ordered by their hash.
    func revocationRows() throws -> [[UInt8]]

    /// Stores a certificate; nil deletes it.
    func setCertificateRow(of node: NodeID, hash: Digest, to bytes: [UInt8]?) throws
}

/// Caches the stored certificates and revocations, so that each is verified only once.
///
/// A server that was enrolled again has several certificates. All of them count, so what it wrote
/// under an earlier one remains valid.
package final class TrustDirectory: Sendable {
    private struct Cache {
        var certificates: BoundedCache<NodeID, [Certificate]> =
            BoundedCache(capacity: StoreLimits.cacheEntries)
        var revokedLogs: RevokedLogs?
        /// Whether the writer has loaded `revokedLogs`. A reader's snapshot may be outdated.
        var isLoadedByWriter: Bool = false
        /// The revocations whose signatures were checked, by the hash of their bytes.
        var revocations: RevocationCache = RevocationCache()
        /// Certificates whose signatures were checked, by the hash of their bytes.
        var verified: BoundedCache<Digest, Certificate> = BoundedCache(capacity: verifiedMax)
    }

    /// Each health report reads all certificates, so a cache smaller than the fleet would not hit.
    private static let verifiedMax: Int = 262_144

    package let root: RootDocument
    package let inventories = InventoryCache()
    private let ownCertificate: Certificate
    private let cache = Mutex(Cache())

    package init(root: RootDocument, ownCertificate: Certificate) {
        self.root = root
        self.ownCertificate = ownCertificate
    }

    /// A node's intact certificates, the newest first.
    package func certificates(of node: NodeID, _ db: some TrustRows) throws -> [Certificate] {
        if let list = cache.withLock({ $0.certificates[node] }) { return list }
        let list = try storedCertificates(of: node, db)
        // An unknown node's certificate may arrive at any time.
        if !list.isEmpty { cache.withLock { $0.certificates[node] = list } }
        return list
    }

    /// Like `certificates(of:_:)`, but always reads the database and does not cache the list.
    package func storedCertificates(of node: NodeID, _ db: some TrustRows) throws -> [Certificate] {
        let stored = try db.certificateRows(of: node).compactMap(verified)
        return Certificate.newestFirst(
            node == ownCertificate.node ? stored + [ownCertificate] : stored)
    }

    /// Decodes and verifies a certificate; nil if it is corrupt. The result is cached by hash,
    /// which saves three signature checks.
    package func verified(_ bytes: [UInt8]) -> Certificate? {
        let hash: Digest = Blake2b.hash(bytes)
        if let certificate = cache.withLock({ $0.verified[hash] }) { return certificate }
        guard let certificate = try? Certificate(decoding: bytes, root: root) else { return nil }
        cache.withLock { $0.verified[hash] = certificate }
        return certificate
    }

    /// Stores a verified certificate, and drops the oldest of a node that has too many.
    package func save(_ certificate: Certificate, _ db: some TrustRows) throws {
        let node = certificate.node
        var list = try certificates(of: node, db)
        // The list has this server's own certificate even if no row stores the certificate yet.
        if list.contains(certificate), node != ownCertificate.node { return }
        list = Certificate.newestFirst(list + [certificate])
        for (index, entry) in list.enumerated() {
            // Rewrites the rows that stay too, which repairs a corrupt one.
            try db.setCertificateRow(
                of: node, hash: Blake2b.hash(entry.encoded),
                to: index < Certificate.perNodeMax ? entry.encoded : nil)
        }
        cache.withLock { $0.certificates[node] = nil }
    }

    /// Which parts of the revoked nodes' logs remain valid.
    package func revokedLogs(_ db: some TrustRows) throws -> RevokedLogs {
        if let logs = cache.withLock({ $0.revokedLogs }) { return logs }
        let logs: RevokedLogs = try storedRevokedLogs(db)
        cache.withLock { if $0.revokedLogs == nil { $0.revokedLogs = logs } }
        return logs
    }

    /// A reader may have cached `revokedLogs` from an outdated snapshot. If a store's readers call
    /// that function, the writer must therefore call this one before a transaction's first read.
    package func prepareForWriting(_ db: some TrustRows) throws {
        if cache.withLock({ $0.isLoadedByWriter }) { return }
        let logs: RevokedLogs = try storedRevokedLogs(db)
        cache.withLock { ($0.revokedLogs, $0.isLoadedByWriter) = (logs, true) }
    }

    private func storedRevokedLogs(_ db: some TrustRows) throws -> RevokedLogs {
        var logs = RevokedLogs()
        for revocation in try verifiedRevocations(db) { logs.add(revocation) }
        for node in try retiredNodes(db) { logs.retire(node) }
        return logs
    }

    /// The nodes whose certificates are all signed by retired keys. They are not members, and all
    /// their records are invalid.
    package func retiredNodes(_ db: some TrustRows) throws -> [NodeID] {
        // The allowlist names the signatures that stay valid after their key is retired. Without
        // it, no certificate can be judged. A root document with one version has retired no key.
        if root.versions.count == 1 || !root.hasAllowlist { return [] }
        var isRetired: [NodeID: Bool] = [:]
        for (node, bytes) in try db.certificateRows() {
            guard let node else { continue }
            // Verify the whole chain, so that a corrupt row cannot retire its node.
            let hasRetiredKey =
                Certificate.isRetired(bytes, root: root)
                && (try? Certificate(decoding: bytes, root: root, waiving: .trustedKey)) != nil
            isRetired[node] = (isRetired[node] ?? true) && hasRetiredKey
        }
        return isRetired.filter(\.value).map(\.key)
    }

    /// The certificates signed by retired keys, which an operator may still add to the allowlist.
    package func retiredCertificates(_ db: some TrustRows) throws -> [Certificate] {
        if root.versions.count == 1 || !root.hasAllowlist { return [] }
        return try db.certificateRows().map(\.bytes)
            .filter { Certificate.isRetired($0, root: root) }
            .compactMap { try? Certificate(decoding: $0, root: root, waiving: .trustedKey) }
    }

    /// Adds a verified revocation whose row the current transaction has stored.
    package func add(_ revocation: Revocation) {
        let hash: Digest = Blake2b.hash(revocation.encoded)
        cache.withLock {
            $0.revocations.insert(revocation, hash: hash)
            $0.revokedLogs?.add(revocation)
        }
    }

    /// Call this after a rollback, which may have undone an `add`.
    package func forgetRevocations() {
        cache.withLock { ($0.revokedLogs, $0.isLoadedByWriter) = (nil, false) }
    }

    /// Omits the revocations that a retired key signed, unless they are on the allowlist.
    package func revocations(_ db: some TrustRows) throws -> [Revocation] {
        try verifiedRevocations(db).filter(\.isTrusted)
    }

    /// Omits corrupt rows, which miss the cache and then fail verification.
    private func verifiedRevocations(_ db: some TrustRows) throws -> [Revocation] {
        try db.revocationRows().compactMap { bytes in
            let hash: Digest = Blake2b.hash(bytes)
            if let revocation = cache.withLock({ $0.revocations[hash] }) { return revocation }
            guard let revocation = try? Revocation(decoding: bytes, root: root) else { return nil }
            cache.withLock { $0.revocations.insert(revocation, hash: hash) }
            return revocation
        }
    }
}
