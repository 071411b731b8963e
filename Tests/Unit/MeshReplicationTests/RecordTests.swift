// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshReplication
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

private func author(_ node: UInt8, _ generation: UInt64 = 1) -> Author {
    Author(node: TestMesh.bytes(node, 0), generation: WriterGeneration(generation))
}

/// A *dot* identifies a record by its author and sequence number. A record's *context* lists the
/// dots that its author had seen, and the record supersedes those.
@Suite struct `A record` {
    private func record(contextEntries: Int = 1, bodyBytes: Int = 3) throws -> Record {
        let seen = (0..<contextEntries).map { index in
            let node: NodeID = TestMesh.bytes(UInt8(index & 255), UInt8(index >> 8))
            return Dot(author: Author(node: node, generation: WriterGeneration(1)), sequence: 9)
        }
        return Record(
            kind: .put, stamp: HybridTime(77), key: try RecordKey("a/b"), context: Context(seen),
            contentType: "text/plain", body: [UInt8](repeating: 1, count: bodyBytes))
    }

    @Test func `carries its request ID, and a malformed one is ignored`()
        throws
    {
        let request = RequestInfo(
            id: RequestInfo.id(of: "till-4/17"), index: 2, count: 3, isNew: true)
        // The field's tag and length take 3 bytes.
        #expect(request.field.bytes.count + 3 == RequestInfo.fieldByteCount)
        #expect(RequestInfo(Extensions([request.field])) == request)
        #expect(RequestInfo(.none) == nil)
        let good = request.field.bytes
        // Index too high, zero count, unknown flag, truncated, trailing byte, count too high.
        for bad in [
            good.prefix(16) + [3, 0, 3, 0, 1], good.prefix(16) + [0, 0, 0, 0, 1],
            good.dropLast() + [2], good.dropLast(), good + [0], good.prefix(16) + [0, 0, 1, 5, 0],
        ] {
            let field = Extensions.Field(tag: RequestInfo.tag, bytes: Array(bad))
            #expect(RequestInfo(Extensions([field])) == nil)
        }
    }

    @Test func `survives an encoding round trip within its estimated size`() throws {
        let original = try record(contextEntries: 3)
        #expect(try Record(decoding: original.encoded) == original)
        let size = Record.size(key: 3, contentType: 10, body: 3, context: 3)
        // The estimate may be up to 10 bytes too high for each of the 3 context entries.
        #expect((size - 3 * 10...size).contains(original.encoded.count))
    }

    @Test func `is refused if it is truncated or has a trailing byte`() throws {
        let bytes = try record().encoded
        #expect(throws: WireError.trailing(1)) { try Record(decoding: bytes + [0]) }
        for count in bytes.indices {
            #expect(throws: WireError.self) { try Record(decoding: Array(bytes.prefix(count))) }
        }
    }

    @Test func `is refused with a body or a context beyond its limit`() throws {
        let oversizedBody = try record(bodyBytes: Record.bodyBytesMax + 1).encoded
        #expect(throws: WireError.tooLong("body", 65_537, limit: 65_536)) {
            try Record(decoding: oversizedBody)
        }
        let limit = Context.entriesMax
        #expect(throws: Never.self) { try Record(decoding: record(contextEntries: limit).encoded) }
        let oversizedContext = try record(contextEntries: limit + 1).encoded
        #expect(throws: WireError.tooLong("context", limit + 1, limit: limit)) {
            try Record(decoding: oversizedContext)
        }
    }

    @Test func `is refused if its context is not sorted`() throws {
        var bytes = try record(contextEntries: 2).encoded
        // The context follows the kind, timestamp, key, field name and count. A dot has 41 bytes.
        let start = 1 + 8 + 2 + 3 + 1 + 1
        let (first, second) = (
            Array(bytes[start..<start + 41]), Array(bytes[start + 41..<start + 82])
        )
        bytes.replaceSubrange(start..<start + 82, with: second + first)
        #expect(throws: WireError.unordered("context")) { try Record(decoding: bytes) }
    }

    @Test func `preserves any timestamp`() throws {
        for stamp in [0, 1, UInt64.max] {
            let original = Record(
                kind: .put, stamp: HybridTime(stamp), key: try RecordKey("a"), context: .empty,
                contentType: "", body: [])
            #expect(try Record(decoding: original.encoded).stamp.value == stamp)
        }
    }
}

/// A Merkle proof keeps a commit's records verifiable after others of them have been dropped.
/// The proof's `absent` list holds one hash for each largest subtree of dropped records.
@Suite struct `A commit's proof` {
    private func ids(_ count: Int) -> [Digest] {
        (0..<count).map { TestMesh.bytes(UInt8($0 & 255), UInt8($0 >> 8)) }
    }

    @Test func `of one record takes one hash for each level of the tree`() {
        let ids = ids(1024)
        for kept in [0, 511, 1023] {
            let dropped = Dictionary(
                uniqueKeysWithValues: ids.enumerated().filter { $0.offset != kept }
                    .map { ($0.offset, $0.element) })
            let proof = CommitProof(allPresent: 1024).dropping(dropped)
            #expect(proof.absent.count == 10)
            #expect(proof.encoded.count < 500)
        }
    }

    @Test(arguments: [1, 2, 3, 5, 8, 63, 64, 65, 1000, 1024])
    func `leads to the signed root whatever was dropped in whatever order`(count: Int) throws {
        let ids = ids(count)
        let root = CommitProof.root(of: ids)
        var generator = SeededGenerator(seed: UInt64(count))
        var proof = CommitProof(allPresent: count)
        while !proof.isEmpty {
            let present = proof.presentOffsets
            var dropped: [Int: Digest] = [:]
            for offset in present where generator.next() % 3 == 0 { dropped[offset] = ids[offset] }
            proof = proof.dropping(dropped)
            #expect(proof.root(present: proof.presentOffsets.map { ids[$0] }) == root)
            var reader = WireReader(proof.encoded)
            #expect(try CommitProof(from: &reader, count: count) == proof)
        }
        #expect(proof.absent == [root])
    }

    @Test func `merges with another into a proof of the union of their records`() throws {
        let ids = ids(100)
        var generator = SeededGenerator(seed: 3)
        for _ in 0..<50 {
            func part() -> CommitProof {
                var dropped: [Int: Digest] = [:]
                for offset in 0..<100 where generator.next() % 2 == 0 {
                    dropped[offset] = ids[offset]
                }
                return CommitProof(allPresent: 100).dropping(dropped)
            }
            let (one, two) = (part(), part())
            let both = try #require(one.merging(two))
            #expect(Set(both.presentOffsets) == Set(one.presentOffsets).union(two.presentOffsets))
            #expect(
                both.root(present: both.presentOffsets.map { ids[$0] }) == CommitProof.root(of: ids)
            )
        }
    }

    @Test func `with a hash too many or too few is refused`() throws {
        let proof = CommitProof(allPresent: 8).dropping([3: ids(8)[3]])
        var bytes = proof.encoded
        // Byte 1 is the number of hashes, which should be 1 for the one dropped record.
        bytes[1] = 2
        var extraHashReader = WireReader(bytes + [UInt8](repeating: 0, count: 32))
        #expect(throws: WireError.invalid("proof")) {
            try CommitProof(from: &extraHashReader, count: 8)
        }
        bytes[1] = 0
        var missingHashReader = WireReader(bytes)
        #expect(throws: WireError.invalid("proof")) {
            try CommitProof(from: &missingHashReader, count: 8)
        }
    }
}

/// A version of a key is *live* until another supersedes it. A node that has lost writes starts a
/// new *generation*, which counts as a new author and numbers its writes from 1 again.
@Suite struct `The merge rule` {
    /// The versions written by nodes that are sometimes restored from a snapshot.
    private struct History {
        var generations = ScopeGenerations()
        var versions: [Version] = []
    }

    private struct Writer {
        var author: Author
        var sequence: UInt64 = 0
        var live: [Version] = []
        /// The last known sequence number of each of its earlier generations.
        var earlierLogEnds: [WriterGeneration: UInt64] = [:]
    }

    /// Before each write, a random writer may take or restore a snapshot, and then receives about a
    /// third of the versions written so far.
    private func history(_ seed: UInt64, writers count: Int, writes: Int) -> History {
        var generator = SeededGenerator(seed: seed)
        var history = History()
        var writers = (0..<count).map { Writer(author: author(UInt8($0))) }
        var snapshots: [Writer?] = Array(repeating: nil, count: count)
        for number in 0..<writes {
            let index = Int(generator.next() % UInt64(count))
            switch generator.next() % 8 {
            case 0: snapshots[index] = writers[index]
            case 1:
                guard let snapshot = snapshots[index] else { break }
                // Restore the snapshot and start a generation that inherits its contents.
                writers[index] = snapshot
                let node = snapshot.author.node
                writers[index].earlierLogEnds[snapshot.author.generation] = snapshot.sequence
                writers[index].author = Author(
                    node: node, generation: WriterGeneration(UInt64(number) + 100))
                writers[index].sequence = 0
                history.generations[node: node].add(
                    writers[index].author.generation,
                    inherits: writers[index].earlierLogEnds.filter { $0.value > 0 }
                        .map { LineageEntry(generation: $0.key, through: $0.value) })
            default: break
            }
            for version in history.versions where generator.next() % 3 == 0 {
                writers[index].live = add(version, to: writers[index].live, history.generations)
            }
            write(&writers[index], &history, stamp: generator.next() % 4)
        }
        return history
    }

    private func write(_ writer: inout Writer, _ history: inout History, stamp: UInt64) {
        writer.sequence += 1
        let dot = Dot(author: writer.author, sequence: writer.sequence)
        let write = Version(dot: dot, context: .empty, stamp: HybridTime(0), merge: .register)
        let context = Merge.context(of: write, after: writer.live, generations: history.generations)
        let version = Version(
            dot: dot, context: context, stamp: HybridTime(stamp), merge: .register)
        writer.live = add(version, to: writer.live, history.generations)
        history.versions.append(version)
    }

    private func add(_ version: Version, to live: [Version], _ generations: ScopeGenerations)
        -> [Version]
    {
        if live.contains(version) { return live }
        switch Merge.integrate(version, into: live, generations: generations) {
        case .superseded: return live
        case .live(let superseded): return live.filter { !superseded.contains($0.dot) } + [version]
        }
    }

    /// Replays each of 300 random histories in 10 shuffled orders, with four versions repeated.
    @Test func `leaves the same versions live in any order and with any repetition`() {
        for seed in 0..<300 {
            let history = history(UInt64(seed), writers: 4, writes: 14)
            let versions = history.versions
            let expected = Set(versions.reduce([]) { add($1, to: $0, history.generations) })
            var generator = SeededGenerator(seed: UInt64(seed))
            for _ in 0..<10 {
                var order = versions + versions.prefix(4)
                for index in order.indices.reversed() {
                    order.swapAt(index, Int(generator.next() % UInt64(index + 1)))
                }
                #expect(Set(order.reduce([]) { add($1, to: $0, history.generations) }) == expected)
            }
        }
    }

    @Test func `supersedes exactly the versions that a writer had seen`() {
        for seed in 0..<300 {
            var generator = SeededGenerator(seed: UInt64(seed))
            var generations = ScopeGenerations()
            var writers = (0..<3).map { Writer(author: author(UInt8($0))) }
            var ancestors: [Dot: Set<Dot>] = [:]
            var all: [Version] = []
            for number in 0..<12 {
                let index = Int(generator.next() % 3)
                if generator.next() % 5 == 0 {
                    // Start a generation that inherits nothing, as after the loss of a disk.
                    let node = writers[index].author.node
                    writers[index] = Writer(
                        author: Author(
                            node: node, generation: WriterGeneration(UInt64(number) + 50)))
                }
                for version in all where generator.next() % 2 == 0 {
                    writers[index].live = add(version, to: writers[index].live, generations)
                }
                let before = writers[index].live.map(\.dot)
                var history = History(generations: generations, versions: [])
                write(&writers[index], &history, stamp: 1)
                generations = history.generations
                guard let version = history.versions.first else { continue }
                ancestors[version.dot] = before.reduce(into: Set(before)) {
                    $0.formUnion(ancestors[$1] ?? [])
                }
                all.append(version)
            }
            let live = Set(all.reduce([]) { add($1, to: $0, generations) }.map(\.dot))
            let replaced = ancestors.values.reduce(into: Set<Dot>()) { $0.formUnion($1) }
            #expect(live == Set(all.map(\.dot)).subtracting(replaced), "seed \(seed)")
        }
    }

    @Test func `lets a causally later write supersede a timestamp in the far future`() {
        func version(_ number: UInt8, _ context: Context, stamp: UInt64 = 1) -> Version {
            let dot = Dot(author: author(number), sequence: 1)
            return Version(dot: dot, context: context, stamp: HybridTime(stamp), merge: .register)
        }
        let future = version(1, .empty, stamp: .max)
        let context = Merge.context(
            of: version(2, .empty), after: [future], generations: ScopeGenerations())
        let informed = version(2, context)
        #expect(add(informed, to: [future], ScopeGenerations()) == [informed])
        #expect(add(future, to: [informed], ScopeGenerations()) == [informed])
    }

    @Test func `supersedes an author's earlier versions without a context`() {
        var live: [Version] = []
        for sequence in 1...1000 {
            live = add(
                Version(
                    dot: Dot(author: author(1), sequence: UInt64(sequence)), context: .empty,
                    stamp: HybridTime(1), merge: .register),
                to: live, ScopeGenerations())
        }
        #expect(live.map(\.dot.sequence) == [1000])
    }

    @Test func `never supersedes an entry of a log namespace`() {
        let entry = Version(
            dot: Dot(author: author(1), sequence: 1), context: .empty, stamp: HybridTime(5),
            merge: .log)
        let later = Version(
            dot: Dot(author: author(1), sequence: 2), context: .empty, stamp: HybridTime(9),
            merge: .log)
        let value = Version(
            dot: Dot(author: author(2), sequence: 1), context: Context([entry.dot]),
            stamp: HybridTime(9), merge: .register)
        #expect(add(later, to: [entry], ScopeGenerations()).count == 2)
        #expect(add(value, to: [entry], ScopeGenerations()).count == 2)
    }
}

@Suite struct `A policy` {
    @Test func `admits a writer only if one of its certificates has the grant`() throws {
        let mesh = try TestMesh()
        let site1Certificate = mesh.identity("till", site: "1").certificate
        let site2Certificate = mesh.identity("till", site: "2").certificate
        let site1Orders = Scope("orders@site/1")!
        #expect(
            NamespacePolicy.orders.admits([site2Certificate, site1Certificate], to: site1Orders))
        #expect(!NamespacePolicy.orders.admits([site2Certificate], to: site1Orders))
        #expect(!NamespacePolicy.orders.admits([site1Certificate], to: Scope("orders@site/10")!))
        #expect(
            !NamespacePolicy.menu.admits(
                [site1Certificate, site2Certificate], to: Scope("menu@all")!))
    }

    @Test func `has an ID that depends on its namespace and its content`() throws {
        let mesh = try TestMesh().root.meshID
        let ids = [
            NamespacePolicy.menu.id(for: "menu", in: mesh),
            NamespacePolicy.menu.id(for: "other", in: mesh),
            NamespacePolicy.orders.id(for: "menu", in: mesh),
        ]
        #expect(Set(ids).count == 3)
    }
}

@Suite struct `Records on the wire` {
    private func record(_ seen: [Dot], _ body: Int) throws -> [UInt8] {
        Record(
            kind: .put, stamp: HybridTime(1), key: try RecordKey("a"), context: Context(seen),
            contentType: "", body: [UInt8](repeating: 7, count: body)
        ).encoded
    }

    @Test func `encode each author once per message, and expand to their original bytes`() throws {
        let seen = (1...20).map { Dot(author: author(UInt8($0)), sequence: 1000) }
        var table = AuthorTable()
        var compactSize = 0
        var compact: [[UInt8]] = []
        for _ in 0..<10 {
            compact.append(try Record.compacted(try record(seen, 10), &table))
            compactSize = compact.last?.count ?? 0
        }
        // Each of the 20 authors shrinks from 40 bytes to an index of one byte.
        #expect(try record(seen, 10).count - compactSize == 20 * 39)
        var writer = WireWriter()
        table.encode(to: &writer)
        var reader = WireReader(writer.bytes)
        var decodedTable = try AuthorTable(from: &reader)
        for compactRecord in compact {
            #expect(try Record.expanded(compactRecord, &decodedTable) == record(seen, 10))
        }
        try decodedTable.finish()
    }

    @Test func `are refused if the author table has an unused or a missing entry`() throws {
        var table = AuthorTable()
        let compactRecord = try Record.compacted(
            try record([Dot(author: author(1), sequence: 5)], 0), &table)
        _ = table.index(of: author(2))
        var writer = WireWriter()
        table.encode(to: &writer)
        var reader = WireReader(writer.bytes)
        var decodedTable = try AuthorTable(from: &reader)
        _ = try Record.expanded(compactRecord, &decodedTable)
        #expect(throws: WireError.self) { try decodedTable.finish() }
        var empty = AuthorTable()
        #expect(throws: WireError.self) { try Record.expanded(compactRecord, &empty) }
    }
}
