// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshRules
package import MeshTrust
internal import Synchronization

/// The verified certificates of all known nodes.
struct CertificateDirectory {
    let store: Store

    /// The in-memory part of the directory.
    final class Cache: Sendable {
        /// This node's certificates; each enrolment adds one.
        fileprivate let own: Mutex<[Certificate]>
        /// Certificates that wait for disk space.
        fileprivate let unkept = Mutex<[Certificate]>([])
        /// Every certificate, and the newest of each node in name order.
        fileprivate let roll = Mutex<(all: [Certificate], sorted: [Certificate])>(([], []))

        init(own: Certificate) { self.own = Mutex([own]) }
    }

    private var cache: Cache { store.certificateCache }

    /// This node's certificates, the newest first.
    var own: [Certificate] { cache.own.withLock { $0 } }

    func reloadOwn() throws {
        let current = store.identity.certificate
        let facts = try store.records.read { try $0.facts(.certificates(of: current.node)) }
        cache.own.withLock { $0 = facts.certificates[current.node] ?? [current] }
    }

    /// The certificates of a node that were ever shown here, the newest first.
    func certificates(of node: NodeID) throws -> [Certificate] {
        let kept = try keptCertificates(of: node)
        let others = cache.unkept.withLock { $0.filter { $0.node == node } }
        return others.isEmpty ? kept : Certificate.newestFirst(kept + others)
    }

    private func keptCertificates(of node: NodeID) throws -> [Certificate] {
        try store.read { try $0.facts(.certificates(of: node)) }.certificates[node] ?? []
    }

    /// The certificate by which a node is known now.
    func certificate(of node: NodeID) throws -> Certificate? {
        try certificates(of: node).first
    }

    /// Keeps a certificate that was verified.
    func keep(_ certificate: Certificate) throws {
        if let refusal = store.suspension {
            if try keptCertificates(of: certificate.node).contains(certificate) { return }
            throw refusal
        }
        // Only a hint for the next start, by which it links with the same node as now.
        try? store.noteUse(certificate)
        if try keptCertificates(of: certificate.node).contains(certificate) { return }
        try store.records.keep(certificate)
        // See `compareCertificates`, which makes up for one that can't be kept now.
        let bytes = certificate.encoded
        try? store.notes.keep(.certificate, Blake2b.hash(bytes).array, value: bytes)
        if certificate.node == store.identity.certificate.node { try reloadOwn() }
    }

    /// Keeps a certificate that was verified; on a full disk once there is room, and shows it until
    /// then: who joins meanwhile may know nobody else.
    func keepSoon(_ certificate: Certificate) throws {
        do { try keep(certificate) } catch {
            guard StoreError(error).isTransient else { throw error }
            cache.unkept.withLock { list in
                if list.contains(certificate) { return }
                list = (list + [certificate]).suffix(StoreLimits.certificatesUnkept)
            }
        }
    }

    /// Keeps the certificates that there was no room for, as far as there is now.
    func keepLate() {
        for certificate in cache.unkept.withLock({ $0 }) {
            guard (try? keep(certificate)) != nil else { return }
            cache.unkept.withLock { $0.removeAll { $0 == certificate } }
        }
    }

    /// The certificate by which each node is known, by name.
    func certificates() throws -> [Certificate] {
        let all = try allCertificates()
        return cache.roll.withLock { roll in
            // They seldom change, and to put 10,000 in order takes longer than all that is said.
            if roll.all != all { roll = (all, Self.sorted(all)) }
            return roll.sorted
        }
    }

    private static func sorted(_ certificates: [Certificate]) -> [Certificate] {
        var newest: [NodeID: Certificate] = [:]
        for one in certificates {
            let known = newest[one.node]?.ticket.serial ?? []
            if known.lexicographicallyPrecedes(one.ticket.serial) { newest[one.node] = one }
        }
        // They are large to move about, and may be thousands.
        let all = Array(newest.values)
        return all.indices.sorted { one, other in
            (all[one].ticket.site, all[one].ticket.node, all[one].node)
                < (all[other].ticket.site, all[other].ticket.node, all[other].node)
        }.map { all[$0] }
    }

    /// Every certificate that was ever shown here.
    func allCertificates() throws -> [Certificate] { try store.read { try $0.certificates() } }

    /// Those, and those of nodes that the root document has taken out: for commands that hold keys.
    func shownCertificates() throws -> [Certificate] {
        try store.read { try $0.certificates() + $0.retiredCertificates() }
    }

    /// Certificates lie in two files: what has rotted in one is written anew from the other. Of a
    /// server that is gone no other may have one, and nobody new takes its records without.
    func compareCertificates() {
        func named(_ list: [[UInt8]]) -> [Digest: [UInt8]] {
            Dictionary(list.map { (Blake2b.hash($0), $0) }, uniquingKeysWith: { one, _ in one })
        }
        guard let all = try? allCertificates(), let kept = try? store.notes.all(.certificate) else {
            return
        }
        let (held, copies) = (named(all.map(\.encoded)), named(kept.map(\.value)))
        for (hash, bytes) in copies where held[hash] == nil {
            guard let one = try? Certificate(decoding: bytes, root: store.identity.root) else {
                continue
            }
            try? store.records.keep(one)
        }
        let missing = held.filter { copies[$0.key] == nil }
        if !missing.isEmpty {
            try? store.notes.keep(.certificate, missing.map { ($0.key.array, $0.value) })
        }
    }
}

extension Certificate {
    /// Removes duplicates and orders by descending ticket serial.
    package static func newestFirst(_ list: [Certificate]) -> [Certificate] {
        var seen: Set<[UInt8]> = []
        return list.filter { seen.insert($0.encoded).inserted }
            .sorted { $1.ticket.serial.lexicographicallyPrecedes($0.ticket.serial) }
    }
}
