// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication

/// Signs the sales orders of one server in the `Crowd` load generator: 300 bytes, one per commit.
struct OrderLog {
    static let namespace = "orders"

    private let site: String
    private let key: SigningKey
    private let mesh: MeshID
    private(set) var last: CommitHeader?
    /// The record hashes of all orders so far.
    private(set) var ids: [Digest] = []

    init(site: String, key: SigningKey, mesh: MeshID) {
        (self.site, self.key, self.mesh) = (site, key, mesh)
    }

    mutating func next(under policy: NamespacePolicy, at wall: UInt64) throws -> CommitsMessage {
        let scope = policy.scope(of: Self.namespace, site: site)
        let author = Author(node: key.publicKey.node, generation: WriterGeneration(1))
        let sequence = (last?.last ?? 0) + 1
        let record = Record(
            kind: .put, stamp: HybridTime(0).next(wall: wall), key: try RecordKey("o\(sequence)"),
            context: Context([]), contentType: "text/plain",
            body: Array(Hex.encode(Sodium.random(150)).utf8)
        ).encoded
        let id = Record.id(of: record, in: mesh)
        ids.append(id)
        let commit = Commit(
            signing: [record], ids: [id], scope: scope, author: author,
            first: sequence, previous: last?.id(in: mesh) ?? .zero,
            policy: policy.id(for: Self.namespace, in: mesh), inherits: [], key: key, mesh: mesh)
        last = commit.header
        return CommitsMessage(
            scope: scope, author: author, after: sequence - 1, through: sequence, commits: [commit])
    }
}
