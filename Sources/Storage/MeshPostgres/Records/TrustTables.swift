// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshStore

/// The certificates and revocations of a store.
struct TrustTables: TrustRows {
    let session: Session

    func certificateRows(of node: NodeID) throws -> [[UInt8]] {
        try session.rows(
            """
            SELECT bytes FROM holdfast.certificate
            WHERE store = \(session.store) AND node = \(node.array)
            """
        ).map { $0.only.bytes }
    }

    func certificateRows() throws -> [(node: NodeID?, bytes: [UInt8])] {
        try session.rows(
            "SELECT node, bytes FROM holdfast.certificate WHERE store = \(session.store)"
        ).map { (NodeID($0["node"].bytes), $0["bytes"].bytes) }
    }

    func revocationRows() throws -> [[UInt8]] {
        try session.rows(
            "SELECT bytes FROM holdfast.revocation WHERE store = \(session.store) ORDER BY hash"
        ).map { $0.only.bytes }
    }

    func setCertificateRow(of node: NodeID, hash: Digest, to bytes: [UInt8]?) {
        session.queue(
            """
            DELETE FROM holdfast.certificate
            WHERE store = \(session.store) AND node = \(node.array) AND hash = \(hash.array)
            """)
        guard let bytes else { return }
        session.queue(
            """
            INSERT INTO holdfast.certificate
            VALUES(\(session.store), \(node.array), \(hash.array), \(bytes))
            """)
    }

    func addRevocationRow(_ bytes: [UInt8], hash: Digest) {
        session.queue(
            """
            INSERT INTO holdfast.revocation VALUES(\(session.store), \(hash.array), \(bytes))
            ON CONFLICT (store, hash) DO UPDATE SET bytes = excluded.bytes
            """)
    }
}
