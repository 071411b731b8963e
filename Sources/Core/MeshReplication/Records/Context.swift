// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A record's causal context: the version vector of the versions of its key that it supersedes.
///
/// Each entry is a *dot*: an author and a sequence number. An author is a node in one *generation*;
/// a node starts a new generation, with new logs, when it cannot safely continue its old ones. The
/// entry (A2, 7) covers records 1 to 7 of node A's second generation. It also covers the records of
/// A1 that A2 inherited at its start (see `NodeGenerations`). The writer's own history is implied.
///
/// Suppose that node B overwrites versions from both A1 and A2. B keeps an entry for A1, even if
/// the entry for A2 covers the same records. A revocation may later invalidate A2, and without the
/// entry for A1 the overwritten versions from A1 would then reappear.
package struct Context: Hashable, Sendable {
    package static let entriesMax = 4096

    /// One dot per author, sorted by author.
    package let dots: [Dot]

    package static let empty = Context(ascending: [])

    private init(ascending dots: [Dot]) { self.dots = dots }

    /// Keeps the highest dot of each author.
    package init(_ seen: [Dot]) {
        var highest: [Author: UInt64] = [:]
        for dot in seen { highest[dot.author] = max(highest[dot.author] ?? 0, dot.sequence) }
        dots = highest.map { Dot(author: $0.key, sequence: $0.value) }.sorted()
    }

    /// Whether a version at `dot` is superseded.
    package func covers(_ dot: Dot, generations: ScopeGenerations) -> Bool {
        dots.contains { generations.covers($0, dot) }
    }

    /// Limits the context to `entriesMax` entries.
    ///
    /// - Parameter keeping: The versions that the write replaces, which are kept first. If
    ///   `keeping` alone exceeds the limit, the excess versions stay live until the next write.
    package func truncated(keeping: Set<Dot>) -> Context {
        guard dots.count > Self.entriesMax else { return self }
        let needed = dots.filter(keeping.contains).prefix(Self.entriesMax)
        // Nodes with the most generations lose entries first, so none can crowd out the others.
        let nodes = Dictionary(grouping: dots.filter { !keeping.contains($0) }, by: \.author.node)
        let fewestFirst = nodes.sorted { ($0.value.count, $0.key) < ($1.value.count, $1.key) }
        let others = fewestFirst.flatMap(\.value).prefix(Self.entriesMax - needed.count)
        return Context(ascending: (needed + others).sorted())
    }

    func encode(to writer: inout WireWriter) {
        writer.count(dots.count)
        for dot in dots {
            writer.author(dot.author)
            writer.varint(dot.sequence)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        var dots: [Dot] = []
        for _ in 0..<(try reader.count("context", limit: Self.entriesMax)) {
            let dot = Dot(author: try reader.author(), sequence: try reader.shortSequence())
            if let last = dots.last, last.author >= dot.author { throw .unordered("context") }
            dots.append(dot)
        }
        self.dots = dots
    }
}

extension WireReader {
    mutating func shortSequence() throws(WireError) -> UInt64 {
        let value = try varint()
        guard value > 0, value <= Dot.sequenceMax else { throw .invalid("sequence") }
        return value
    }
}
