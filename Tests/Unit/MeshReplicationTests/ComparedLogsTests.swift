// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

/// A log is *spent*, and left out of the digest, if it has no live record and a summary lists all
/// of it.
@Suite struct `The compared logs of a scope` {
    private let node: NodeID = TestMesh.bytes(1, 0)

    private func log(_ generation: UInt64, frontier: UInt64, isEmpty: Bool) -> LogState {
        LogState(
            author: Author(node: node, generation: WriterGeneration(generation)),
            frontier: frontier, root: isEmpty ? .zero : Blake2b.hash([UInt8(1)]))
    }

    /// Only log 1 is spent: 2 has a live record, 3 is longer than listed, and 4 is not listed.
    private var states: [LogState] {
        [
            log(1, frontier: 5, isEmpty: true), log(2, frontier: 5, isEmpty: false),
            log(3, frontier: 6, isEmpty: true), log(4, frontier: 5, isEmpty: true),
        ]
    }

    private func summary(of generations: [UInt64]) throws -> CommitHeader {
        let scope: Scope = try #require(Scope("seats@site/s1"))
        let lineage: [LineageEntry] = generations.map {
            LineageEntry(generation: WriterGeneration($0), through: 5)
        }
        return CommitHeader(summarising: lineage, of: node, in: scope, policy: .builtIn)
    }

    private func generations(in logs: ComparedLogs) -> Set<UInt64> {
        let all: [WriterGeneration] = logs.trie.states.map { $0.author.generation }
        return Set(all.filter { !$0.isSummary }.map { $0.value })
    }

    @Test func `are the same after a start as after single changes in either order`() throws {
        let header: CommitHeader = try summary(of: [1, 2, 3])
        let stored = LogState(author: header.author, frontier: 1, root: .zero)
        let loaded = ComparedLogs(states + [stored], summaries: [header])
        #expect(generations(in: loaded) == [2, 3, 4])

        var summaryLast = ComparedLogs(states)
        summaryLast.set(summary: header)
        #expect(summaryLast.trie.root == loaded.trie.root)

        var summaryFirst = ComparedLogs()
        summaryFirst.set(summary: header)
        for state in states { summaryFirst.set(state) }
        #expect(summaryFirst.trie.root == loaded.trie.root)
    }

    @Test func `count each log once, up to its furthest end`() throws {
        let headers: [CommitHeader] = [try summary(of: [9, 1]), try summary(of: [9, 3])]
        let ends: [Dot] = states.map { Dot(author: $0.author, sequence: $0.frontier) }
        // The stored logs have 21 records, and the deleted log 9 had 5.
        #expect(ComparedLogs.knownCount(ends: ends, summaries: headers) == 26)
    }

    @Test func `include a spent log again when its last summary is removed`() throws {
        let headers: [CommitHeader] = [try summary(of: [1]), try summary(of: [1, 2])]
        var logs = ComparedLogs(states, summaries: headers)
        logs.remove(headers[0].author)
        #expect(generations(in: logs) == [2, 3, 4])
        logs.remove(headers[1].author)
        #expect(logs.trie.root == ComparedLogs(states).trie.root)
    }
}
