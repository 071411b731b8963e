// SPDX-License-Identifier: Apache-2.0

import MeshLink
import MeshTesting
import Testing

/// Each end of a link offers a range of protocol versions in its preamble. `LinkPair` connects two
/// ends in memory.
@Suite struct `The wire version` {
    @Test func `is the highest common one, whichever end dials`() throws {
        let ranges: [ClosedRange<UInt8>] = [1...1, 1...2, 2...5, 1...255]
        for dialler in ranges {
            for listener in ranges {
                guard let highest = Set(dialler).intersection(listener).max() else { continue }
                var pair = LinkPair(try TestMesh(), versions: (dialler, listener))
                try pair.run()
                let agreed = pair.wireVersions
                #expect(agreed == [highest, highest])
            }
        }
    }

    @Test(arguments: [[0], [1], [0, 1]])
    func `cannot be downgraded in transit`(preambles: [Int]) throws {
        var pair = LinkPair(try TestMesh(), versions: (1...2, 1...2))
        #expect(throws: LinkError.handshake(.notAuthentic)) {
            // Transmissions 0 and 1 are the preambles, and byte 5 is the highest version offered.
            try pair.run { number, bytes in if preambles.contains(number) { bytes[5] = 1 } }
        }
    }
}
