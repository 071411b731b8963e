// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// The signed header of a commit: consecutive records that one author wrote to one scope at once.
///
/// An author is a node in one writer generation, and has one log per scope. One signature covers up
/// to 1,024 records. Each header has the hash of the previous one, so a log is a hash chain. The
/// article `CommitFormat` has the layout.
package struct CommitHeader: Hashable, Sendable {
    package static let recordsMax = 1024
    /// The size limit of a commit's encoded records, including a 4-byte length for each.
    package static let recordBytesMax = 960 * 1024
    package static let inheritsMax = 64
    package static let byteCountMax = 20 * 1024

    package let scope: Scope
    package let author: Author
    /// The sequence number of the first record.
    package let first: UInt64
    package let count: Int
    /// The hash of the previous commit of the log, or zero for the first.
    package let previous: Digest
    /// The root of the Merkle tree over the records' hashes.
    package let root: Digest
    /// The policy under which the records were written. It is zero in built-in namespaces.
    package let policy: PolicyID
    /// The node's earlier generations that this one continues, oldest first. Only the first commit
    /// of a log lists them. See `NodeGenerations`.
    package let inherits: [LineageEntry]
    package let extensions: Extensions

    package init(
        scope: Scope, author: Author, first: UInt64, count: Int, previous: Digest, root: Digest,
        policy: PolicyID, inherits: [LineageEntry] = [], extensions: Extensions = .none
    ) {
        self.scope = scope
        self.author = author
        self.first = first
        self.count = count
        self.previous = previous
        self.root = root
        self.policy = policy
        self.inherits = inherits
        self.extensions = extensions
    }

    package var last: UInt64 { first + UInt64(count) - 1 }

    package var range: ClosedRange<UInt64> { first...last }

    package func sequence(at offset: Int) -> UInt64 {
        // Bounded: a header is decoded only if its last sequence is at most 2^62.
        first + UInt64(offset)
    }

    /// The inverse of `sequence(at:)`. The result is out of bounds for a sequence outside `range`.
    package func offset(of sequence: UInt64) -> Int { Int(clamping: sequence &- first) }

    package var log: LogName { LogName(scope: scope, author: author) }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 256)
        writer.scope(scope)
        writer.author(author)
        writer.u64(first)
        writer.u16(UInt16(count))
        writer.append(previous)
        writer.append(root)
        writer.append(policy.hash)
        writer.count(inherits.count)
        for entry in inherits {
            writer.u64(entry.generation.value)
            writer.varint(entry.through)
        }
        extensions.encode(to: &writer)
        return writer.bytes
    }

    /// The error texts call a writer generation a "life", and a lineage summary a "seal".
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        scope = try reader.scope()
        author = try reader.author()
        first = try reader.sequence()
        count = Int(try reader.u16())
        guard (1...Self.recordsMax).contains(count) else {
            throw .tooLong("records of a commit", count, limit: Self.recordsMax)
        }
        guard first <= Dot.sequenceMax - UInt64(count) else { throw .invalid("sequence") }
        previous = try reader.bytes32()
        root = try reader.bytes32()
        policy = PolicyID(try reader.bytes32())
        var inherits: [LineageEntry] = []
        let inheritedCount = try reader.count("inherited lives", limit: Self.inheritsMax)
        inherits.reserveCapacity(inheritedCount)
        for _ in 0..<inheritedCount {
            let entry = LineageEntry(
                generation: WriterGeneration(try reader.u64()), through: try reader.shortSequence())
            if inherits.contains(where: { $0.generation == entry.generation }) {
                throw .invalid("a life twice")
            }
            if entry.generation.isSummary { throw .invalid("a life that inherits a seal") }
            guard entry.generation != author.generation else {
                throw .invalid("a life that inherits itself")
            }
            inherits.append(entry)
        }
        guard inherits.isEmpty || first == 1 else { throw .invalid("lives in a later commit") }
        self.inherits = inherits
        extensions = try Extensions(from: &reader)
        try reader.finish()
        guard bytes.count <= Self.byteCountMax else {
            throw .tooLong("commit header", bytes.count, limit: Self.byteCountMax)
        }
        guard (first == 1) == (previous == .zero) else { throw .invalid("previous commit") }
        if author.generation.isSummary, last != 1 || root != .zero {
            throw .invalid("a seal with records")
        }
    }

    /// Creates a lineage summary: a commit without records that lists where a node's earlier logs
    /// (the lineage) end, so that logs without live records can be dropped.
    ///
    /// It is deterministic, so two copies of a node that summarise one lineage sign the same
    /// header.
    package init(
        summarising lineage: [LineageEntry], of node: NodeID, in scope: Scope, policy: PolicyID
    ) {
        var writer = WireWriter()
        writer.append(policy.hash)
        for entry in lineage {
            writer.u64(entry.generation.value)
            writer.varint(entry.through)
        }
        let hashPrefix = Blake2b.hash(writer.bytes).array.prefix(6).reduce(0) {
            $0 << 8 | UInt64($1)
        }
        self.init(
            scope: scope,
            author: Author(node: node, generation: WriterGeneration(summary: hashPrefix)), first: 1,
            count: 1,
            previous: .zero, root: .zero, policy: policy, inherits: lineage)
    }

    /// The last inherited record of each generation in `inherits`.
    package var inheritedEnds: [Dot] {
        inherits.map {
            Dot(author: Author(node: author.node, generation: $0.generation), sequence: $0.through)
        }
    }

    /// The hash of the signed bytes, which identifies the commit.
    package func id(in mesh: MeshID) -> Digest {
        Blake2b.hash(SigningContext.commit.message(mesh: mesh, body: encoded))
    }

    /// Whether two headers prove a fork: they overlap, or are adjacent but not chained.
    ///
    /// - Parameter other: A header of the same log.
    package func contradicts(_ other: CommitHeader, in mesh: MeshID) -> Bool {
        if self == other { return false }
        if range.overlaps(other.range) { return true }
        let (earlier, later) = first < other.first ? (self, other) : (other, self)
        return earlier.last + 1 == later.first && later.previous != earlier.id(in: mesh)
    }

    package func isSigned(_ signature: Signature, in mesh: MeshID) -> Bool {
        VerifyingKey(author.node).isValid && isSignedByMember(signature, in: mesh)
    }

    /// Like `isSigned`, for an author whose key was already validated with its certificate.
    /// Validating it again would cost as much as checking the signature.
    package func isSignedByMember(_ signature: Signature, in mesh: MeshID) -> Bool {
        VerifyingKey(author.node).verify(signature, of: encoded, for: .commit, in: mesh)
    }
}
