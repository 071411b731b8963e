// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
internal import MeshRules
package import MeshTrust
internal import Synchronization

/// The verified certificates of all known nodes.
package struct CertificateDirectory: Sendable {
    let store: StoreReader

    final class Cache: Sendable {
        fileprivate let own: Mutex<[Certificate]>
        /// Certificates that wait for disk space.
        fileprivate let deferred = Mutex<[Certificate]>([])
        /// Every certificate, and the newest of each node in name order.
        fileprivate let sortCache = Mutex<(all: [Certificate], sorted: [Certificate])>(([], []))
        fileprivate let version: Atomic<Int> = Atomic(0)

        init(own: Certificate) { self.own = Mutex([own]) }
    }

    private var cache: Cache { store.certificateCache }

    /// This node's certificates, the newest first. Each enrolment adds one.
    var own: [Certificate] { cache.own.withLock { $0 } }

    /// This grows after this process has stored a certificate.
    package var version: Int { cache.version.load(ordering: .acquiring) }

    func reloadOwn() throws {
        let current = store.identity.certificate
        let results = try store.records.read { try $0.fetch(.certificates(of: current.node)) }
        cache.own.withLock { $0 = results.certificates[current.node] ?? [current] }
    }

    /// Every known certificate of a node, the newest first.
    package func all(of node: NodeID) throws -> [Certificate] {
        let persisted = try stored(of: node)
        let deferred = cache.deferred.withLock { $0.filter { $0.node == node } }
        return deferred.isEmpty ? persisted : Certificate.newestFirst(persisted + deferred)
    }

    private func stored(of node: NodeID) throws -> [Certificate] {
        try store.read { try $0.fetch(.certificates(of: node)) }.certificates[node] ?? []
    }

    package func latest(of node: NodeID) throws -> Certificate? {
        try all(of: node).first
    }

    /// Stores a certificate that the caller has verified.
    package func add(_ certificate: Certificate) throws {
        if let refusal = store.suspension {
            if try stored(of: certificate.node).contains(certificate) { return }
            throw refusal
        }
        // If two nodes enrol with one ticket, only the first is accepted. Store which was first.
        store.attempt("record the use of a ticket") { try store.peers.recordTicketUse(certificate) }
        if try stored(of: certificate.node).contains(certificate) { return }
        try store.records.save(certificate)
        defer { cache.version.add(1, ordering: .releasing) }
        // `repairCopies` adds a copy that cannot be stored now.
        let bytes = certificate.encoded
        store.attempt("store the copy of a certificate") {
            try store.localState.put(.certificate, Blake2b.hash(bytes).array, value: bytes)
        }
        if certificate.node == store.identity.certificate.node { try reloadOwn() }
    }

    /// Like `add`, but keeps the certificate in memory after a transient error such as a full disk.
    /// A new node may know no other peer, so it must be able to join through this server anyway.
    package func addOrDefer(_ certificate: Certificate) throws {
        do { try add(certificate) } catch {
            guard StoreError(error).isTransient else { throw error }
            cache.deferred.withLock { list in
                if list.contains(certificate) { return }
                list = (list + [certificate]).suffix(StoreLimits.deferredCertificates)
            }
        }
    }

    package func addDeferred() {
        for certificate in cache.deferred.withLock({ $0 }) {
            do { try add(certificate) } catch {
                // A transient error is why it was deferred, and the next call tries again.
                if StoreError(error).isTransient { return }
                return store.observers.operationFailed("store a deferred certificate", error)
            }
            cache.deferred.withLock { $0.removeAll { $0 == certificate } }
        }
    }

    /// The newest certificate of each node, ordered by site and name.
    package func latest() throws -> [Certificate] {
        let all: [Certificate] = try self.all()
        return cache.sortCache.withLock { sortCache in
            // Certificates seldom change, and sorting 10,000 would dominate the request.
            if sortCache.all != all { sortCache = (all, Self.sorted(all)) }
            return sortCache.sorted
        }
    }

    private static func sorted(_ certificates: [Certificate]) -> [Certificate] {
        var newest: [NodeID: Certificate] = [:]
        for candidate in certificates {
            let newestSerial = newest[candidate.node]?.ticket.serial ?? []
            if newestSerial.lexicographicallyPrecedes(candidate.ticket.serial) {
                newest[candidate.node] = candidate
            }
        }
        // Sort indices, because certificates are large to move and there may be thousands.
        let all = Array(newest.values)
        return all.indices.sorted { candidate, other in
            (all[candidate].ticket.site, all[candidate].ticket.node, all[candidate].node)
                < (all[other].ticket.site, all[other].ticket.node, all[other].node)
        }.map { all[$0] }
    }

    /// Every stored certificate that the root document accepts.
    package func all() throws -> [Certificate] { try store.read { try $0.certificates() } }

    /// Like `all()`, plus the certificates that retired keys have signed. Key rotation needs both.
    package func allIncludingRetired() throws -> [Certificate] {
        try store.read { try $0.certificates() + $0.retiredCertificates() }
    }

    /// Restores certificates from their copies in the local state, and vice versa. Peers may all
    /// lack a removed server's certificate, and without it new nodes reject that server's records.
    package func repairCopies() {
        func byHash(_ list: [[UInt8]]) -> [Digest: [UInt8]] {
            Dictionary(
                list.map { (Blake2b.hash($0), $0) },
                uniquingKeysWith: { certificate, _ in certificate })
        }
        guard let all = store.attempt("read the certificates", { try self.all() }),
            let copyRows = store.attempt(
                "read the copies of certificates", { try store.localState.all(.certificate) })
        else { return }
        let (originals, copies) = (byHash(all.map(\.encoded)), byHash(copyRows.map(\.value)))
        for (hash, bytes) in copies where originals[hash] == nil {
            guard let certificate = try? Certificate(decoding: bytes, root: store.identity.root)
            else { continue }
            store.attempt("restore a certificate") { try store.records.save(certificate) }
            cache.version.add(1, ordering: .releasing)
        }
        let missing = originals.filter { copies[$0.key] == nil }
        if !missing.isEmpty {
            store.attempt("store the copies of certificates") {
                try store.localState.put(.certificate, missing.map { ($0.key.array, $0.value) })
            }
        }
    }
}

extension Certificate {
    package static func newestFirst(_ list: [Certificate]) -> [Certificate] {
        var seen: Set<[UInt8]> = []
        return list.filter { seen.insert($0.encoded).inserted }
            .sorted { $1.ticket.serial.lexicographicallyPrecedes($0.ticket.serial) }
    }
}
