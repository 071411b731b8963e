// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshSQL
internal import MeshStore

extension Database: TrustRows {
    func certificateRows(of node: NodeID) throws -> [[UInt8]] {
        try rows("SELECT bytes FROM certificate WHERE node = ?", .fixed(node)) { $0.only.bytes }
    }

    func certificateRows() throws -> [(node: NodeID?, bytes: [UInt8])] {
        try rows("SELECT node, bytes FROM certificate") { ($0["node"].fixed(), $0["bytes"].bytes) }
    }

    func revocationRows() throws -> [[UInt8]] {
        try rows("SELECT bytes FROM revocation ORDER BY name") { $0.only.bytes }
    }

    func setCertificateRow(of node: NodeID, hash: Digest, to bytes: [UInt8]?) throws {
        guard let bytes else {
            return try run(
                "DELETE FROM certificate WHERE node = ? AND hash = ?", .fixed(node), .fixed(hash))
        }
        try run(
            "INSERT OR REPLACE INTO certificate VALUES(?, ?, ?)", .fixed(node), .fixed(hash),
            .bytes(bytes))
    }
}
