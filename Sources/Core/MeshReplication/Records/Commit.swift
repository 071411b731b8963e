// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A signed batch of records, or the subset of them that a server still has.
///
/// Superseded records may be dropped. A Merkle proof ties the remaining ones to the signed header.
package struct Commit: Hashable, Sendable {
    package let header: CommitHeader
    package let signature: Signature
    /// Says which records are present, and has the hashes that replace the others.
    package let proof: CommitProof
    /// The encoded records that are present, in order.
    package let records: [[UInt8]]

    /// - Precondition: `records` has one element for each leaf that is present in `proof`.
    package init(
        header: CommitHeader, signature: Signature, proof: CommitProof, records: [[UInt8]]
    ) {
        precondition(records.count == proof.presentCount, "one record for each present leaf")
        self.header = header
        self.signature = signature
        self.proof = proof
        self.records = records
    }

    /// Creates and signs a complete commit. `ids` are the hashes of `records`.
    package init(
        signing records: [[UInt8]], ids: [Digest], scope: Scope, author: Author, first: UInt64,
        previous: Digest, policy: PolicyID, inherits: [LineageEntry] = [], key: SigningKey,
        mesh: MeshID
    ) {
        let header = CommitHeader(
            scope: scope, author: author, first: first, count: records.count, previous: previous,
            root: CommitProof.root(of: ids), policy: policy, inherits: inherits)
        self.init(
            header: header, signature: key.sign(header.encoded, for: .commit, in: mesh),
            proof: CommitProof(allPresent: records.count), records: records)
    }

    package var sequences: [UInt64] { proof.presentOffsets.map { header.sequence(at: $0) } }

    /// Merges two subsets of one commit. Returns nil if the headers differ or a proof is malformed.
    package func merging(_ other: Commit) -> Commit? {
        guard other.header == header, let proof = proof.merging(other.proof) else { return nil }
        var all = Dictionary(uniqueKeysWithValues: zip(other.proof.presentOffsets, other.records))
        all.merge(zip(self.proof.presentOffsets, records)) { $1 }
        return Commit(
            header: header, signature: signature, proof: proof,
            records: proof.presentOffsets.compactMap { all[$0] })
    }

    /// Encodes the commit outside a message, preceded by its own `AuthorTable`.
    package func encode(to writer: inout WireWriter) {
        var table = AuthorTable()
        var body = WireWriter()
        encode(to: &body, &table)
        table.encode(to: &writer)
        writer.append(body.bytes)
    }

    func encode(to writer: inout WireWriter, _ table: inout AuthorTable) {
        writer.medium(header.encoded)
        writer.append(signature.bytes)
        proof.encode(to: &writer)
        for record in records {
            // Compacting fails only for a malformed record, which is never signed or stored here.
            writer.long((try? Record.compacted(record, &table)) ?? record)
        }
    }

    /// Decodes a commit that has its own `AuthorTable`, without verifying it.
    package init(from reader: inout WireReader) throws(WireError) {
        var table = try AuthorTable(from: &reader)
        var bytesLeft = SyncSpecification.expandedBytesMax
        try self.init(from: &reader, &table, bytesLeft: &bytesLeft)
        try table.finish()
    }

    /// - Parameter bytesLeft: The remaining budget for the records in their expanded form.
    init(
        from reader: inout WireReader, _ table: inout AuthorTable, bytesLeft: inout Int
    ) throws(WireError) {
        header = try CommitHeader(
            decoding: reader.medium("commit header", limit: CommitHeader.byteCountMax))
        signature = try reader.signature()
        proof = try CommitProof(from: &reader, count: header.count)
        var records: [[UInt8]] = []
        for _ in 0..<proof.presentCount {
            let compact = try reader.long("record", limit: Record.byteCountMax)
            let record = try Record.expanded(compact, &table)
            guard record.count <= bytesLeft else {
                throw .tooLong("records", record.count, limit: SyncSpecification.expandedBytesMax)
            }
            bytesLeft -= record.count
            records.append(record)
        }
        self.records = records
    }

    /// Returns the hashes of the present records, or nil if they do not match the signed root.
    package func verifiedIDs(in mesh: MeshID) -> [Digest]? {
        let ids = records.map { Record.id(of: $0, in: mesh) }
        return proof.root(present: ids) == header.root ? ids : nil
    }

    package func isSigned(in mesh: MeshID) -> Bool { header.isSigned(signature, in: mesh) }
}
