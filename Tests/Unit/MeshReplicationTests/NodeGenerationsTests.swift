// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshReplication
import MeshTesting
import Testing

/// A node that may have lost writes starts a new *writer generation*, which has its own log. Each
/// generation lists what the node still had of its earlier logs, and is causally after exactly
/// those records. In such a list, `inherits(1, 80)` stands for records 1 to 80 of generation 1.
@Suite struct `The writer generations of a node` {
    private func inherits(_ generation: UInt64, _ through: UInt64) -> LineageEntry {
        LineageEntry(generation: WriterGeneration(generation), through: through)
    }

    @Test func `are ordered after exactly the earlier records that they list`() {
        var generations = NodeGenerations()
        generations.add(WriterGeneration(2), inherits: [inherits(1, 80)])
        generations.add(WriterGeneration(3), inherits: [inherits(2, 5), inherits(1, 100)])
        generations.add(WriterGeneration(4), inherits: [inherits(1, 80)])
        func dot(_ generation: UInt64, _ sequence: UInt64) -> Dot {
            Dot(
                author: Author(
                    node: TestMesh.bytes(1, 0), generation: WriterGeneration(generation)),
                sequence: sequence)
        }
        // `covers(a, b)` means that whoever has seen record `a` counts as having seen record `b`.
        #expect(generations.covers(dot(2, 1), dot(1, 80)))
        #expect(!generations.covers(dot(2, 9), dot(1, 81)))
        #expect(generations.covers(dot(3, 1), dot(1, 100)))
        #expect(generations.covers(dot(3, 1), dot(2, 5)))
        #expect(!generations.covers(dot(3, 1), dot(2, 6)))
        #expect(!generations.covers(dot(4, 1), dot(2, 1)))
        #expect(!generations.covers(dot(2, 1), dot(4, 1)))
    }

    /// A *summary* repeats a list of old logs, so that the logs themselves can be deleted. It is
    /// stored like a generation, under a number from a reserved range.
    @Test(arguments: [[0, 1, 2], [2, 1, 0], [1, 2, 0]])
    func `track the highest listed record as summaries are removed`(order: [UInt64]) {
        var generations = NodeGenerations()
        // Summaries 0, 1 and 2 list generation 1 up to record 10, 11 and 12 respectively. Each puts
        // generation 9 before it. `ancestors` returns the preceding entries of all summaries, so it
        // returns generation 9 once for each remaining summary.
        for summary in order {
            generations.add(
                WriterGeneration(summary: summary),
                inherits: [inherits(9, 1), inherits(1, 10 + summary)])
        }
        var remaining = Set(order)
        for summary in order {
            #expect(generations.summarisedEnd(of: WriterGeneration(1)) == 10 + remaining.max()!)
            #expect(generations.ancestors(of: WriterGeneration(1)).count == remaining.count)
            // An empty list removes the summary.
            generations.add(WriterGeneration(summary: summary), inherits: [])
            remaining.remove(summary)
        }
        #expect(generations == NodeGenerations())
    }
}
