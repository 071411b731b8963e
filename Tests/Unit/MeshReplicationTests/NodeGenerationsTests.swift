// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshReplication
import MeshTesting
import Testing

/// A node that may have lost writes starts a new generation, which inherits a prefix of its earlier
/// logs. A summary repeats such a list of prefixes, so that the logs can be deleted.
@Suite struct `The writer generations of a node` {
    private func inherits(_ life: UInt64, _ through: UInt64) -> Inheritance {
        Inheritance(life: Life(life), through: through)
    }

    @Test func `cover exactly the records that they inherit`() {
        var lives = Lives()
        lives.add(Life(2), inherits: [inherits(1, 80)])
        lives.add(Life(3), inherits: [inherits(2, 5), inherits(1, 100)])
        lives.add(Life(4), inherits: [inherits(1, 80)])
        func dot(_ life: UInt64, _ sequence: UInt64) -> Dot {
            Dot(author: Author(node: TestMesh.bytes(1, 0), life: Life(life)), sequence: sequence)
        }
        #expect(lives.reaches(dot(2, 1), dot(1, 80)))
        #expect(!lives.reaches(dot(2, 9), dot(1, 81)))
        #expect(lives.reaches(dot(3, 1), dot(1, 100)))
        #expect(lives.reaches(dot(3, 1), dot(2, 5)))
        #expect(!lives.reaches(dot(3, 1), dot(2, 6)))
        #expect(!lives.reaches(dot(4, 1), dot(2, 1)))
        #expect(!lives.reaches(dot(2, 1), dot(4, 1)))
    }

    @Test(arguments: [[0, 1, 2], [2, 1, 0], [1, 2, 0]])
    func `are summarised up to the highest end in the remaining summaries`(order: [UInt64]) {
        var lives = Lives()
        for seal in order {
            lives.add(Life(sealing: seal), inherits: [inherits(9, 1), inherits(1, 10 + seal)])
        }
        var remaining = Set(order)
        for seal in order {
            #expect(lives.sealedEnd(of: Life(1)) == 10 + remaining.max()!)
            #expect(lives.ancestors(of: Life(1)).count == remaining.count)
            lives.add(Life(sealing: seal), inherits: [])
            remaining.remove(seal)
        }
        #expect(lives == Lives())
    }
}
