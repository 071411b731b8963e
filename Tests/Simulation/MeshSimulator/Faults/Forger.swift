// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Signs commits with a server's key but without its store, using only the wire formats.
struct Forger {
    let author: Author
    private let signingKey: SigningKey
    private let mesh: MeshID

    init(_ identity: DataDirectory.Identity, generation: WriterGeneration) {
        author = Author(node: identity.certificate.node, generation: generation)
        (signingKey, mesh) = (identity.nodeKey, identity.root.meshID)
    }

    /// Forges a value in the namespace `notes`, which every server may write.
    func note(
        _ key: RecordKey, seen: [Dot] = [], first: UInt64 = 1, inherits: [LineageEntry] = [],
        policy: PolicyID? = nil
    ) -> CommitsMessage {
        let record: [UInt8] = record(key, seen: seen)
        return message(
            sign(record, in: ClientModel.notes, first: first, inherits: inherits, policy: policy))
    }

    /// Forges a commit whose header is signed for one key, but which holds the record of another.
    func note(_ key: RecordKey, swappedFor other: RecordKey) -> CommitsMessage {
        let signed: Commit = sign(record(key), in: ClientModel.notes)
        return message(
            Commit(
                header: signed.header, signature: signed.signature, proof: signed.proof,
                records: [record(other)]))
    }

    /// Forges a value in the namespace `prices`, which only the centre may write.
    func price(_ key: RecordKey) -> CommitsMessage {
        message(sign(record(key), in: Scope(namespace: "prices", audience: .all)))
    }

    /// Forges a lineage summary: a commit without records that lists earlier writer generations.
    func summary(of lineage: [LineageEntry]) -> CommitsMessage {
        let header = CommitHeader(
            scope: ClientModel.notes, author: author, first: 1, count: 1, previous: .zero,
            root: .zero,
            policy: policyID(of: ClientModel.notes), inherits: lineage)
        return message(
            Commit(
                header: header, signature: signingKey.sign(header.encoded, for: .commit, in: mesh),
                proof: CommitProof(noneOf: header), records: []))
    }

    private func policyID(of scope: Scope) -> PolicyID {
        guard let policy = ClientModel.namespaces[scope.namespace] else {
            preconditionFailure("every run defines '\(scope.namespace)'")
        }
        return policy.id(for: scope.namespace, in: mesh)
    }

    private func record(_ key: RecordKey, seen: [Dot] = []) -> [UInt8] {
        Record(
            kind: .put, stamp: HybridTime(1 << 62), key: key, context: Context(seen),
            contentType: "", body: Array("lie".utf8)
        ).encoded
    }

    private func sign(
        _ record: [UInt8], in scope: Scope, first: UInt64 = 1, inherits: [LineageEntry] = [],
        policy: PolicyID? = nil
    ) -> Commit {
        Commit(
            signing: [record], ids: [Record.id(of: record, in: mesh)], scope: scope, author: author,
            first: first, previous: first == 1 ? .zero : Blake2b.hash([1]),
            policy: policy ?? policyID(of: scope), inherits: inherits, key: signingKey, mesh: mesh)
    }

    private func message(_ commit: Commit) -> CommitsMessage {
        let first: UInt64 = commit.header.first
        return CommitsMessage(
            scope: commit.header.scope, author: author, after: first - 1, through: first,
            commits: [commit])
    }
}
