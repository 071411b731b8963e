// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication

/// The sales orders of one `CrowdSite`, in memory. Each has 300 bytes and a commit of its own.
///
/// Orders are signed before a measurement, and peers see them only once they are *placed*.
struct OrderLog {
    static let namespace: String = "orders"
    /// A store reads about this many orders for one message.
    private static let ordersPerPage: Int = SyncTuning.commitsBytes / 600

    let name: LogName
    private(set) var placedCount: Int = 0
    private let key: SigningKey
    private let mesh: MeshID
    private var commits: [Commit] = []
    private var recordIDs: [Digest] = []

    init(site: String, key: SigningKey, mesh: MeshID) {
        self.key = key
        self.mesh = mesh
        name = LogName(
            scope: Scope(namespace: Self.namespace, audience: .site(site)),
            author: Author(node: key.publicKey.node, generation: WriterGeneration(1)))
    }

    var placedIDs: ArraySlice<Digest> { recordIDs.prefix(placedCount) }

    mutating func sign(under policy: NamespacePolicy, at wall: UInt64) throws {
        let sequence = UInt64(commits.count + 1)
        let record: [UInt8] = Record(
            kind: .put, stamp: HybridTime(0).next(wall: wall), key: try RecordKey("o\(sequence)"),
            context: .empty, contentType: "text/plain",
            body: Array(Hex.encode(Sodium.random(150)).utf8)
        ).encoded
        let id: Digest = Record.id(of: record, in: mesh)
        let commit = Commit(
            signing: [record], ids: [id], scope: name.scope, author: name.author,
            first: sequence, previous: commits.last?.header.id(in: mesh) ?? .zero,
            policy: policy.id(for: Self.namespace, in: mesh), inherits: [], key: key, mesh: mesh)
        recordIDs.append(id)
        commits.append(commit)
    }

    /// Returns nil if every signed order has been placed.
    mutating func place() -> CommitsMessage? {
        guard placedCount < commits.count else { return nil }
        placedCount += 1
        return message(placedCount - 1..<placedCount)
    }

    /// Reads the next placed orders for a peer that lacks them.
    func page(after sequence: UInt64) -> (messages: [CommitsMessage], rest: StreamRequest?) {
        guard sequence < placedCount else { return ([], nil) }
        let end: Int = min(Int(sequence) + Self.ordersPerPage, placedCount)
        let rest: StreamRequest = .tail(name.scope, name.author, after: UInt64(end))
        return ([message(Int(sequence)..<end)], end < placedCount ? rest : nil)
    }

    private func message(_ range: Range<Int>) -> CommitsMessage {
        CommitsMessage(
            scope: name.scope, author: name.author, after: UInt64(range.lowerBound),
            through: UInt64(range.upperBound), commits: Array(commits[range]))
    }
}
