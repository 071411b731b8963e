// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshReplication
import MeshTesting
import Testing

/// A node that may have lost writes starts a new generation, which inherits a prefix of its earlier
/// logs. A summary repeats such a list of prefixes, so that the logs can be deleted.
@Suite struct `The writer generations of a node` {
    private func inherits(_ generation: UInt64, _ through: UInt64) -> Inheritance {
        Inheritance(generation: WriterGeneration(generation), through: through)
    }

    @Test func `cover exactly the records that they inherit`() {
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
        #expect(generations.covers(dot(2, 1), dot(1, 80)))
        #expect(!generations.covers(dot(2, 9), dot(1, 81)))
        #expect(generations.covers(dot(3, 1), dot(1, 100)))
        #expect(generations.covers(dot(3, 1), dot(2, 5)))
        #expect(!generations.covers(dot(3, 1), dot(2, 6)))
        #expect(!generations.covers(dot(4, 1), dot(2, 1)))
        #expect(!generations.covers(dot(2, 1), dot(4, 1)))
    }

    @Test(arguments: [[0, 1, 2], [2, 1, 0], [1, 2, 0]])
    func `are summarised up to the highest end in the remaining summaries`(order: [UInt64]) {
        var generations = NodeGenerations()
        for summary in order {
            generations.add(
                WriterGeneration(summary: summary),
                inherits: [inherits(9, 1), inherits(1, 10 + summary)])
        }
        var remaining = Set(order)
        for summary in order {
            #expect(generations.summarisedEnd(of: WriterGeneration(1)) == 10 + remaining.max()!)
            #expect(generations.ancestors(of: WriterGeneration(1)).count == remaining.count)
            generations.add(WriterGeneration(summary: summary), inherits: [])
            remaining.remove(summary)
        }
        #expect(generations == NodeGenerations())
    }
}
