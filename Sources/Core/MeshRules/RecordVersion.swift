// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication

/// A stored record, live or superseded. It is a class so that a copy costs one retain.
package final class RecordVersion: Sendable {
    package let dot: Dot
    /// The hash of the record's bytes, which was verified when they were read.
    package let id: Digest
    package let record: Record
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind
    /// The decoded body if the record is a counter cell, which totals one node's increments.
    package let cell: CounterCell?

    package init(dot: Dot, id: Digest, record: Record, merge: MergeKind) {
        self.dot = dot
        self.id = id
        self.record = record
        self.merge = merge
        cell = merge == .counter ? CounterCell(record) : nil
    }

    /// The attributes that decide which of two versions supersedes the other.
    package var mergeInput: Version {
        Version(
            dot: dot, part: record.part, context: record.context, stamp: record.stamp, merge: merge,
            cell: cell)
    }

    /// Whether a record of `part` concerns this version. The empty part is the whole key.
    ///
    /// Only such a record can supersede it. This test is far cheaper than the merge rule, which
    /// would otherwise run for every pair of an object's fields.
    func isWithin(_ part: [UInt8]) -> Bool { part.isEmpty || record.part == part }
}

/// A stored commit (consecutive records under one signature), with the state of its rows.
package struct StoredCommit: Sendable {
    package struct Row: Sendable {
        /// The record's stored hash if `isHashTrusted`, and otherwise the hash of its bytes.
        package let id: Digest
        package let isLive: Bool
        /// Whether the stored hash shows no sign of corruption.
        package let isHashTrusted: Bool
        /// Whether the bytes match the hash.
        package let isIntact: Bool

        package init(id: Digest, isLive: Bool, isHashTrusted: Bool = true, isIntact: Bool = true) {
            self.id = id
            self.isLive = isLive
            self.isHashTrusted = isHashTrusted
            self.isIntact = isIntact
        }
    }

    package let header: CommitHeader
    package let signature: Signature
    /// A Merkle proof, which says which records are stored here and has hashes for the rest.
    package let proof: CommitProof
    /// Recovers the hash of a lost record.
    package let parity: LeafParity
    /// The rows by sequence number. A lost row is absent although the proof lists it.
    package let rows: [UInt64: Row]

    package init(
        header: CommitHeader, signature: Signature, proof: CommitProof, parity: LeafParity,
        rows: [UInt64: Row]
    ) {
        self.header = header
        self.signature = signature
        self.proof = proof
        self.parity = parity
        self.rows = rows
    }
}
