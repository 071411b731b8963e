// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// An unsigned commit of this node that can still take records.
struct CommitDraft {
    let log: LogName
    let policy: PolicyID
    /// The sequence number of the first record.
    let first: UInt64
    /// In a log's first commit, how much of this node's earlier logs was known; otherwise empty.
    let inherits: [LineageEntry]

    private var records: [[UInt8]] = []
    private var ids: [Digest] = []
    private var byteCount: Int = 0
    /// The hashes of the records that peers are not sent, by offset.
    private var omitted: [Int: Digest] = [:]

    init(log: LogName, policy: PolicyID, first: UInt64, inherits: [LineageEntry]) {
        self.log = log
        self.policy = policy
        self.first = first
        self.inherits = inherits
    }

    var isEmpty: Bool { records.isEmpty }

    var nextDot: Dot { Dot(author: log.author, sequence: first + UInt64(records.count)) }

    var parity: LeafParity { LeafParity(of: ids, count: ids.count) }

    var rows: [UInt64: StoredCommit.Row] {
        var rows: [UInt64: StoredCommit.Row] = [:]
        for (offset, id) in ids.enumerated() {
            rows[first + UInt64(offset)] = StoredCommit.Row(id: id, isLive: omitted[offset] == nil)
        }
        return rows
    }

    func hasCapacity(records count: Int, bytes: Int) -> Bool {
        byteCount + bytes <= RuleLimits.sharedCommitBytesMax
            && records.count + count <= CommitHeader.recordsMax
    }

    mutating func append(_ bytes: [UInt8], id: Digest) {
        records.append(bytes)
        ids.append(id)
        byteCount += bytes.count + 4
    }

    /// Leaves a superseded version out of the message to peers, if it belongs to this commit.
    mutating func omit(_ version: RecordVersion) {
        guard version.dot.author == log.author, version.dot.sequence >= first else { return }
        // Bounded: the guard ensures `sequence >= first`, and the log ends within this draft.
        omitted[Int(version.dot.sequence - first)] = version.id
    }

    /// The commit with all its records.
    func signed(after previous: Digest, with key: SigningKey, in mesh: MeshID) -> Commit {
        Commit(
            signing: records, ids: ids, scope: log.scope, author: log.author, first: first,
            previous: previous, policy: policy, inherits: inherits, key: key, mesh: mesh)
    }

    /// The signed commit as peers receive it, with hashes in place of the omitted records.
    func message(of signed: Commit) -> CommitsMessage {
        let proof: CommitProof = omitted.isEmpty ? signed.proof : signed.proof.dropping(omitted)
        let commit = Commit(
            header: signed.header, signature: signed.signature, proof: proof,
            records: omitted.isEmpty ? records : proof.presentOffsets.map { records[$0] })
        return CommitsMessage(
            scope: log.scope, author: log.author, after: first - 1, through: commit.header.last,
            commits: [commit])
    }
}
