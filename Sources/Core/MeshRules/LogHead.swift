// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication

package struct SignedHeader: Sendable {
    package let header: CommitHeader
    package let signature: Signature

    package init(_ header: CommitHeader, _ signature: Signature) {
        self.header = header
        self.signature = signature
    }
}

/// What this node knows about a log as a whole: its end, and any fork or corruption. A log has one
/// node's writes to one scope during one *writer generation*. A node begins a new generation when
/// it cannot safely continue its earlier logs.
package struct LogHead: Hashable, Sendable {
    /// Every record up to this sequence number is either live here or known to be superseded.
    package var frontier: UInt64
    /// The hash of the last commit; zero before the first.
    package var id: Digest
    /// How much of its own earlier logs the author had seen when it began this log.
    package var lineage: [LineageEntry]
    /// Whether the first commit can be read. If not, `lineage` is unknown.
    package var hasFirstCommit = true
    package var evidence: Evidence?
    /// The first sequence number whose record or commit is corrupt and has to be refetched.
    package var firstCorrupt: UInt64?

    /// What signed headers prove about a log, even if their records are lost or yet to arrive.
    package struct Evidence: Hashable, Sendable {
        /// The first sequence number of any two headers that contradict each other.
        package var forkStart: UInt64?
        /// The highest sequence number that the author has signed.
        package var through: UInt64

        package init?(_ headers: [CommitHeader], in mesh: MeshID) {
            guard let through = headers.map(\.last).max() else { return nil }
            self.through = through
            for (index, header) in headers.enumerated() {
                for other in headers[(index + 1)...] where header.contradicts(other, in: mesh) {
                    forkStart = min(forkStart ?? .max, header.first, other.first)
                }
            }
        }
    }

    /// The sequence number from which the log is known to have two branches, if any.
    package var forkStart: UInt64? { evidence?.forkStart }

    /// Whether this node counts as having seen every record up to the frontier.
    package var isIntact: Bool { forkStart == nil && firstCorrupt == nil }

    /// Whether the log's complete commits may be acknowledged.
    ///
    /// Holes prevent that only during a refill, when they may be chunks of an awaited file.
    /// Those that remain can be permanent, because anti-entropy resends no superseded record.
    package func mayAcknowledge(isRefilling: Bool) -> Bool {
        isRefilling ? isIntact : forkStart == nil
    }

    /// How far the author is known to have written, even if those records are not here.
    package var signedThrough: UInt64 { max(frontier, evidence?.through ?? 0) }

    /// A log of which nothing is known.
    package static let none = LogHead(frontier: 0, id: .zero, lineage: [])

    /// Returns the head moved to a commit. Known forks and corruption are preserved.
    func ending(with header: CommitHeader, in mesh: MeshID) -> LogHead {
        var head = self
        head.frontier = header.last
        head.id = header.id(in: mesh)
        if header.first == 1 { head.lineage = header.inherits }
        return head
    }

    mutating func addEvidence(_ new: Evidence) {
        guard let existing = evidence else { return evidence = new }
        let forks = [existing.forkStart, new.forkStart].compactMap(\.self)
        evidence?.forkStart = forks.min()
        evidence?.through = max(existing.through, new.through)
    }

    package init(
        frontier: UInt64, id: Digest, lineage: [LineageEntry], evidence: Evidence? = nil,
        firstCorrupt: UInt64? = nil
    ) {
        self.frontier = frontier
        self.id = id
        self.lineage = lineage
        self.evidence = evidence
        self.firstCorrupt = firstCorrupt
    }
}
