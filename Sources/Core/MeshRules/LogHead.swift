// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication

/// A header with its author's signature.
package struct SignedHeader: Sendable {
    package let header: CommitHeader
    package let signature: Signature

    package init(_ header: CommitHeader, _ signature: Signature) {
        self.header = header
        self.signature = signature
    }
}

/// What this node knows about a log as a whole: its end, its lineage, and any fork or corruption.
package struct LogHead: Hashable, Sendable {
    /// Every record up to this sequence number is either live here or known to be superseded.
    package var frontier: UInt64
    /// The hash of the last commit; zero before the first.
    package var id: Digest
    /// How much of the node's earlier logs this writer generation had seen when it began.
    package var inherits: [Inheritance]
    /// Whether the first commit can be read. If not, `inherits` is unknown.
    package var hasBeginning = true
    /// Nil if no headers are stored as evidence.
    package var shown: Shown?
    /// The first sequence number whose record or commit is corrupt and has to be refetched.
    package var firstHole: UInt64?

    /// What signed headers prove about a log, even if their records are lost or yet to arrive.
    package struct Shown: Hashable, Sendable {
        /// The first sequence number of any two headers that contradict each other.
        package var forksAt: UInt64?
        /// The highest sequence number that the author has signed.
        package var through: UInt64

        /// Returns nil if there are no headers.
        package init?(_ headers: [CommitHeader], in mesh: MeshID) {
            guard let through = headers.map(\.last).max() else { return nil }
            self.through = through
            for (index, one) in headers.enumerated() {
                for other in headers[(index + 1)...] where one.contradicts(other, in: mesh) {
                    forksAt = min(forksAt ?? .max, one.first, other.first)
                }
            }
        }
    }

    /// The sequence number from which the log is known to have two branches, if any.
    package var forksAt: UInt64? { shown?.forksAt }

    /// Whether this node counts as having seen every record up to the frontier.
    package var isWhole: Bool { forksAt == nil && firstHole == nil }

    /// How far the author is known to have written, even if those records are not here.
    package var provenTo: UInt64 { max(frontier, shown?.through ?? 0) }

    /// A log of which nothing is known.
    package static let none = LogHead(frontier: 0, id: .zero, inherits: [])

    /// Returns the head moved to a commit. Known forks and holes are preserved.
    func ending(with header: CommitHeader, in mesh: MeshID) -> LogHead {
        var head = self
        head.frontier = header.last
        head.id = header.id(in: mesh)
        if header.first == 1 { head.inherits = header.inherits }
        return head
    }

    mutating func show(_ news: Shown) {
        guard let known = shown else { return shown = news }
        let places = [known.forksAt, news.forksAt].compactMap(\.self)
        shown?.forksAt = places.min()
        shown?.through = max(known.through, news.through)
    }

    package init(
        frontier: UInt64, id: Digest, inherits: [Inheritance], shown: Shown? = nil,
        firstHole: UInt64? = nil
    ) {
        self.frontier = frontier
        self.id = id
        self.inherits = inherits
        self.shown = shown
        self.firstHole = firstHole
    }
}
