// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A Merkle trie of the logs of one scope, keyed by the hash of each log's author.
///
/// Peers compare even a scope with 30,000 writers by descending into the branches that differ. The
/// trie is persistent: an update rebuilds only the path to one log, and copies share subtrees. Each
/// hash input starts with a domain byte: 3 for a key, 4 for a bucket and 5 for an inner node.
package struct AuthorTrie: Sendable {
    /// A subtree with at most this many logs is a bucket, which lists them and has no children.
    package static let bucketMax = 32
    /// In nibbles. Two authors share a whole path with a probability of 2^-64.
    package static let depthMax = 16

    package struct Path: Hashable, Sendable {
        package let depth: Int
        /// The nibbles, starting at the most significant bit.
        package let bits: UInt64

        package static let root = Path(depth: 0, bits: 0)

        /// The bits after the first `depth` nibbles must be zero.
        package init(depth: Int, bits: UInt64) {
            self.depth = depth
            self.bits = bits
        }

        package func child(_ nibble: Int) -> Path {
            Path(depth: depth + 1, bits: bits | UInt64(nibble) << UInt64(60 - 4 * depth))
        }

        fileprivate func contains(_ key: UInt64) -> Bool {
            depth == 0 || (key ^ bits) >> UInt64(64 - 4 * depth) == 0
        }
    }

    fileprivate struct Entry: Sendable {
        let key: UInt64
        let state: LogState
        let hash: Digest

        init(_ state: LogState) {
            key = AuthorTrie.key(of: state.author)
            self.state = state
            hash = state.hash
        }

        func precedes(_ other: Entry) -> Bool {
            key != other.key ? key < other.key : state.author < other.state.author
        }
    }

    private final class Subtree: Sendable {
        let count: Int
        let hash: Digest
        /// The logs of a bucket, in order; empty in an inner subtree.
        let entries: [Entry]
        /// The children of an inner subtree; empty in a bucket.
        let children: [Subtree?]

        init(bucket entries: [Entry]) {
            count = entries.count
            hash = AuthorTrie.hash(of: entries)
            self.entries = entries
            children = []
        }

        init(inner children: [Subtree?], count: Int) {
            self.count = count
            entries = []
            self.children = children
            hash = AuthorTrie.hash(of: children.map { $0?.hash ?? .zero })
        }

        var isBucket: Bool { children.isEmpty }

        var all: [Entry] { isBucket ? entries : children.flatMap { $0?.all ?? [] } }
    }

    private var top: Subtree?

    package init() {}

    package init(_ states: [LogState]) {
        top = Self.build(states.map(Entry.init).sorted { $0.precedes($1) }[...], depth: 0)
    }

    private static func build(_ entries: ArraySlice<Entry>, depth: Int) -> Subtree? {
        if entries.isEmpty { return nil }
        if entries.count <= bucketMax || depth >= depthMax {
            return Subtree(bucket: Array(entries))
        }
        var children = [Subtree?](repeating: nil, count: 16)
        var rest = entries
        for nibble in 0..<16 {
            let part = rest.prefix { Self.nibble(of: $0.key, at: depth) == nibble }
            rest = rest.dropFirst(part.count)
            children[nibble] = build(part, depth: depth + 1)
        }
        return Subtree(inner: children, count: entries.count)
    }

    fileprivate static func key(of author: Author) -> UInt64 {
        var writer = WireWriter(reserving: 41)
        writer.u8(3)
        writer.author(author)
        return Blake2b.hash(writer.bytes).array.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private static func nibble(of key: UInt64, at depth: Int) -> Int {
        Int(key >> UInt64(60 - 4 * depth) & 0xf)
    }

    // MARK: Changes

    package var count: Int { top?.count ?? 0 }

    package mutating func set(_ state: LogState) {
        let entry = Entry(state)
        top = Self.replacing(top, state.author, key: entry.key, by: entry, depth: 0)
    }

    package mutating func remove(_ author: Author) {
        top = Self.replacing(top, author, key: Self.key(of: author), by: nil, depth: 0)
    }

    private static func replacing(
        _ subtree: Subtree?, _ author: Author, key: UInt64, by entry: Entry?, depth: Int
    ) -> Subtree? {
        guard let subtree else { return entry.map { Subtree(bucket: [$0]) } }
        if subtree.isBucket {
            var entries = subtree.entries.filter { $0.state.author != author }
            if let entry {
                let index = entries.firstIndex { entry.precedes($0) } ?? entries.count
                entries.insert(entry, at: index)
            }
            return build(entries[...], depth: depth)
        }
        let nibble = nibble(of: key, at: depth)
        let old = subtree.children[nibble]
        let new = replacing(old, author, key: key, by: entry, depth: depth + 1)
        var children = subtree.children
        children[nibble] = new
        let count = subtree.count - (old?.count ?? 0) + (new?.count ?? 0)
        let changed = Subtree(inner: children, count: count)
        return count <= bucketMax ? build(changed.all[...], depth: depth) : changed
    }

    // MARK: Reading

    package func state(of author: Author) -> LogState? {
        let key = Self.key(of: author)
        var subtree = top
        var depth = 0
        while let inner = subtree, !inner.isBucket {
            subtree = inner.children[Self.nibble(of: key, at: depth)]
            depth += 1
        }
        return subtree?.entries.first { $0.state.author == author }?.state
    }

    package var states: [LogState] { states(under: .root) }

    /// The logs below a subtree, in the trie's order.
    package func states(under path: Path) -> [LogState] { entries(path).map(\.state) }

    package func isBucket(_ path: Path) -> Bool {
        path.depth >= Self.depthMax || find(path).subtree?.isBucket ?? true
    }

    /// The hash of a subtree; zero without logs.
    package func hash(_ path: Path) -> Digest {
        let (subtree, isExact) = find(path)
        guard let subtree else { return .zero }
        return isExact
            ? subtree.hash : Self.hash(of: subtree.entries.filter { path.contains($0.key) })
    }

    package func children(_ path: Path) -> [Digest] { (0..<16).map { hash(path.child($0)) } }

    /// The scope's digest. It is equal on two servers if all their log states are.
    package var root: Digest { top?.hash ?? .zero }

    /// Returns the subtree at a path or, with `isExact` false, the bucket above that has its logs.
    private func find(_ path: Path) -> (subtree: Subtree?, isExact: Bool) {
        var subtree = top
        for depth in 0..<path.depth {
            guard let inner = subtree else { return (nil, true) }
            if inner.isBucket { return (inner, false) }
            subtree = inner.children[Self.nibble(of: path.bits, at: depth)]
        }
        return (subtree, true)
    }

    private func entries(_ path: Path) -> [Entry] {
        let (subtree, isExact) = find(path)
        guard let subtree else { return [] }
        return isExact ? subtree.all : subtree.entries.filter { path.contains($0.key) }
    }

    fileprivate static func hash(of entries: [Entry]) -> Digest {
        if entries.isEmpty { return .zero }
        var writer = WireWriter(reserving: 1 + 32 * entries.count)
        writer.u8(4)
        for entry in entries { writer.append(entry.hash) }
        return Blake2b.hash(writer.bytes)
    }

    fileprivate static func hash(of children: [Digest]) -> Digest {
        var writer = WireWriter(reserving: 1 + 32 * children.count)
        writer.u8(5)
        for child in children { writer.append(child) }
        return Blake2b.hash(writer.bytes)
    }
}
