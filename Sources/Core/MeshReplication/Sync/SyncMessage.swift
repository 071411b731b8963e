// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// One message of an anti-entropy round. The article `SyncProtocol` has the layout, and calls it a
/// "turn".
package struct SyncMessage: Hashable, Sendable {
    package var parts: [SyncPart]

    package init(_ parts: [SyncPart] = []) { self.parts = parts }

    /// Whether it starts a round.
    package var isFirst: Bool { if case .summary? = parts.first { true } else { false } }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for part in parts { part.encode(to: &writer) }
        return writer.bytes
    }

    /// The scopes that it lists or refers to, in ascending order.
    func scopes(numbered scopesByNumber: [Scope]) -> [Scope] {
        var scopes: Set<Scope> = []
        for part in parts {
            if case .scopes(let added) = part { scopes.formUnion(added.map(\.scope)) }
            if let number = part.scopeNumber, number < scopesByNumber.count {
                scopes.insert(scopesByNumber[number])
            }
        }
        return scopes.sorted()
    }

    /// Decodes a message; every list is checked against its limit before it is allocated.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        guard bytes.count <= SyncSpecification.turnBytesMax else {
            throw .tooLong("turn", bytes.count, limit: SyncSpecification.turnBytesMax)
        }
        var reader = WireReader(bytes)
        parts = []
        while reader.left > 0 {
            guard parts.count < SyncSpecification.partsMax else {
                throw .tooLong("parts", parts.count + 1, limit: SyncSpecification.partsMax)
            }
            parts.append(try SyncPart(from: &reader))
        }
    }
}

/// One part of a message. Hashes are the first 48 bits under the link's salt.
package enum SyncPart: Hashable, Sendable {
    /// One hash over the subset of shared scopes that this round compares.
    case summary([UInt8], ScopeSubset)
    /// The summary matched. The bytes prove that the sender has computed the same roots.
    case inSync([UInt8])
    /// The sender's scopes and their roots. Later parts refer to a scope by its index in the
    /// concatenation of the round's lists.
    case scopes([ScopeEntry])
    /// The logs in a subtree of a scope's author trie.
    case authors(scope: Int, path: AuthorTrie.Path, isResponse: Bool, [AuthorEntry])
    /// The hashes of the sixteen children of a subtree of a scope's author trie.
    case branches(scope: Int, path: AuthorTrie.Path, [UInt64])
    /// Hashes of the children of subtrees of one author's tree.
    case subtrees(scope: Int, author: UInt64, level: Int, [SubtreeEntry])
    /// For each Merkle leaf that differs, the sequence numbers of the sender's live records.
    case leaves(scope: Int, author: UInt64, [LeafEntry])
    /// The sequence numbers of the records that the sender requests.
    case requests(scope: Int, author: UInt64, [LeafEntry])

    var scopeNumber: Int? {
        switch self {
        case .summary, .inSync, .scopes: nil
        case .authors(let number, _, _, _), .branches(let number, _, _),
            .subtrees(let number, _, _, _), .leaves(let number, _, _), .requests(let number, _, _):
            number
        }
    }

    package struct ScopeEntry: Hashable, Sendable {
        package let scope: Scope
        package let root: UInt64
    }

    /// The sender's `LogState` for the log that `tag` identifies.
    package struct AuthorEntry: Hashable, Sendable {
        package let tag: UInt64
        package let frontier: UInt64
        package let hash: UInt64
        /// Whether the sender cannot ingest more of the log now, so that none should be sent.
        package let isPaused: Bool
    }

    /// A subtree of an author's tree with the hashes of its children; zero where a child is empty.
    package struct SubtreeEntry: Hashable, Sendable {
        package let index: UInt64
        package let children: [UInt64]
    }

    package struct LeafEntry: Hashable, Sendable {
        package let leaf: UInt64
        package var bits: LeafBits

        /// Bounded: the decoder rejects any leaf beyond the highest valid sequence number.
        package var sequences: [UInt64] {
            bits.offsets.map { leaf * DigestTree.leafSpan + 1 + UInt64($0) }
        }
    }
}

extension SyncPart {
    /// Groups sequence numbers by leaf. They must ascend and be at least 1.
    package static func entries(_ sequences: some Collection<UInt64>) -> [LeafEntry] {
        var entries: [LeafEntry] = []
        for sequence in sequences {
            let leaf = DigestTree.leaf(of: sequence)
            let bit: UInt64 = 1 << ((sequence - 1) % DigestTree.leafSpan)
            let before = entries.last?.leaf == leaf ? entries.removeLast().bits.bits : 0
            entries.append(LeafEntry(leaf: leaf, bits: LeafBits(before | bit)))
        }
        return entries
    }

    private enum Tag: UInt8 {
        case summary = 1
        case inSync, scopes, authors, branches, subtrees, leaves, requests
    }

    func encode(to writer: inout WireWriter) {
        switch self {
        case .summary(let hash, let subset):
            writer.u8(Tag.summary.rawValue)
            subset.encode(to: &writer)
            writer.append(hash)
        case .inSync(let proof):
            writer.u8(Tag.inSync.rawValue)
            writer.append(proof)
        case .scopes(let entries):
            writer.u8(Tag.scopes.rawValue)
            writer.count(entries.count)
            for entry in entries {
                writer.scope(entry.scope)
                writer.u48(entry.root)
            }
        case .authors(let scope, let path, let isResponse, let entries):
            writer.u8(Tag.authors.rawValue)
            writer.count(scope)
            writer.path(path)
            writer.flag(isResponse)
            writer.count(entries.count)
            for entry in entries {
                writer.u48(entry.tag)
                writer.varint(entry.frontier)
                writer.u48(entry.hash)
                writer.flag(entry.isPaused)
            }
        case .branches(let scope, let path, let hashes):
            writer.u8(Tag.branches.rawValue)
            writer.count(scope)
            writer.path(path)
            for hash in hashes { writer.u48(hash) }
        case .subtrees(let scope, let author, let level, let entries):
            writer.u8(Tag.subtrees.rawValue)
            writer.count(scope)
            writer.u48(author)
            writer.u8(UInt8(level))
            encodeSubtrees(entries, to: &writer)
        case .leaves(let scope, let author, let entries):
            Self.encodeLeaves(.leaves, scope, author: author, entries: entries, to: &writer)
        case .requests(let scope, let author, let entries):
            Self.encodeLeaves(.requests, scope, author: author, entries: entries, to: &writer)
        }
    }

    private func encodeSubtrees(_ entries: [SubtreeEntry], to writer: inout WireWriter) {
        writer.count(entries.count)
        var next: UInt64 = 0
        for entry in entries {
            writer.varint(entry.index - next)
            next = entry.index + 1
            var mask: UInt16 = 0
            for (offset, hash) in entry.children.enumerated() where hash != 0 {
                mask |= 1 << UInt16(offset)
            }
            writer.u16(mask)
            for hash in entry.children where hash != 0 { writer.u48(hash) }
        }
    }

    private static func encodeLeaves(
        _ tag: Tag, _ scope: Int, author: UInt64, entries: [LeafEntry],
        to writer: inout WireWriter
    ) {
        writer.u8(tag.rawValue)
        writer.count(scope)
        writer.u48(author)
        encode(entries, to: &writer)
    }

    static func encode(_ entries: [LeafEntry], to writer: inout WireWriter) {
        writer.count(entries.count)
        var next: UInt64 = 0
        for entry in entries {
            // Bounded: leaves strictly ascend, even in a reply to a peer, so `next <= entry.leaf`.
            writer.varint(entry.leaf - next)
            next = entry.leaf + 1
            entry.bits.encode(to: &writer)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        guard let tag = Tag(rawValue: try reader.u8()) else { throw .invalid("part of a turn") }
        switch tag {
        case .summary:
            let subset = try ScopeSubset(from: &reader)
            self = .summary(try reader.take(SyncSpecification.summaryBytes), subset)
        case .inSync: self = .inSync(try reader.take(SyncSpecification.summaryBytes))
        case .scopes:
            var entries: [ScopeEntry] = []
            for _ in 0..<(try reader.count("scopes", limit: SyncSpecification.scopesMax)) {
                let entry = ScopeEntry(scope: try reader.scope(), root: try reader.u48())
                if let last = entries.last, last.scope >= entry.scope {
                    throw .unordered("scopes")
                }
                entries.append(entry)
            }
            self = .scopes(entries)
        case .authors: self = try Self.authors(&reader)
        case .branches:
            let scope = try reader.scopeIndex()
            let path = try reader.path()
            var hashes: [UInt64] = []
            for _ in 0..<16 { hashes.append(try reader.u48()) }
            self = .branches(scope: scope, path: path, hashes)
        case .subtrees: self = try Self.subtrees(&reader)
        case .leaves:
            self = .leaves(
                scope: try reader.scopeIndex(), author: try reader.u48(), try Self.leaves(&reader))
        case .requests:
            self = .requests(
                scope: try reader.scopeIndex(), author: try reader.u48(), try Self.leaves(&reader))
        }
    }

    private static func authors(_ reader: inout WireReader) throws(WireError) -> SyncPart {
        let scope = try reader.scopeIndex()
        let path = try reader.path()
        let isResponse: Bool = try reader.flag("answer flag")
        var entries: [AuthorEntry] = []
        for _ in 0..<(try reader.count("authors", limit: SyncSpecification.entriesMax)) {
            let tag = try reader.u48()
            let frontier = try reader.varint()
            guard frontier <= Dot.sequenceMax else { throw .invalid("frontier") }
            let hash = try reader.u48()
            let isPaused: Bool = try reader.flag("flag of a log")
            entries.append(
                AuthorEntry(tag: tag, frontier: frontier, hash: hash, isPaused: isPaused))
        }
        return .authors(scope: scope, path: path, isResponse: isResponse, entries)
    }

    private static func subtrees(_ reader: inout WireReader) throws(WireError) -> SyncPart {
        let scope = try reader.scopeIndex()
        let author = try reader.u48()
        let level = Int(try reader.u8())
        guard (1...DigestTree.levelMax + 1).contains(level) else { throw .invalid("level") }
        var entries: [SubtreeEntry] = []
        var next: UInt64 = 0
        for _ in 0..<(try reader.count("subtrees", limit: SyncSpecification.entriesMax)) {
            let index = try reader.index(from: &next)
            let mask = try reader.u16()
            var children: [UInt64] = []
            for offset in 0..<16 {
                guard mask >> UInt16(offset) & 1 == 1 else {
                    children.append(0)
                    continue
                }
                let hash = try reader.u48()
                // The mask marks empty children, so a zero hash would be a second encoding.
                guard hash != 0 else { throw .invalid("hash of a child") }
                children.append(hash)
            }
            entries.append(SubtreeEntry(index: index, children: children))
        }
        return .subtrees(scope: scope, author: author, level: level, entries)
    }

    static func leaves(
        _ reader: inout WireReader, limit: Int = SyncSpecification.entriesMax
    ) throws(WireError) -> [LeafEntry] {
        var entries: [LeafEntry] = []
        var next: UInt64 = 0
        for _ in 0..<(try reader.count("leaves", limit: limit)) {
            let leaf = try reader.index(from: &next)
            entries.append(LeafEntry(leaf: leaf, bits: try LeafBits(from: &reader)))
        }
        return entries
    }
}

extension WireWriter {
    mutating func flag(_ value: Bool) { u8(value ? 1 : 0) }

    mutating func u48(_ value: UInt64) {
        u32(UInt32(truncatingIfNeeded: value))
        u16(UInt16(truncatingIfNeeded: value >> 32))
    }

    fileprivate mutating func path(_ path: AuthorTrie.Path) {
        u8(UInt8(path.depth))
        for index in 0..<(path.depth + 1) / 2 {
            u8(UInt8(truncatingIfNeeded: path.bits >> UInt64(56 - 8 * index)))
        }
    }
}

extension WireReader {
    mutating func flag(_ name: String) throws(WireError) -> Bool {
        let byte: UInt8 = try u8()
        guard byte <= 1 else { throw .invalid(name) }
        return byte == 1
    }

    mutating func u48() throws(WireError) -> UInt64 {
        UInt64(try u32()) | UInt64(try u16()) << 32
    }

    fileprivate mutating func scopeIndex() throws(WireError) -> Int {
        try count("scope", limit: 2 * SyncSpecification.scopesMax)
    }

    fileprivate mutating func path() throws(WireError) -> AuthorTrie.Path {
        let depth = Int(try u8())
        guard depth <= AuthorTrie.depthMax else { throw .invalid("path") }
        var bits: UInt64 = 0
        for index in 0..<(depth + 1) / 2 { bits |= UInt64(try u8()) << UInt64(56 - 8 * index) }
        if depth % 2 == 1, bits >> UInt64(60 - 4 * depth) & 0xf != 0 { throw .invalid("path") }
        return AuthorTrie.Path(depth: depth, bits: bits)
    }

    /// Reads a delta-encoded index. `next` is one more than the previous index.
    fileprivate mutating func index(from next: inout UInt64) throws(WireError) -> UInt64 {
        let (index, overflow) = next.addingReportingOverflow(try varint())
        guard !overflow, index <= Dot.sequenceMax / DigestTree.leafSpan else {
            throw .invalid("index")
        }
        next = index + 1
        return index
    }
}

/// How a peer broke the protocol; the session ends.
package enum SyncViolation: Error, Hashable {
    /// The peer sent more messages than a correct round needs.
    case endless
    /// A part is not valid for this role or state.
    case unexpected
    /// A scope that was not agreed on.
    case unknownScope
    /// The peer claimed to be in sync, but its proof was wrong.
    case unproven
}
