// SPDX-License-Identifier: Apache-2.0

import MeshContent
import Testing

@Suite struct `The watch for locked-out local programs` {
    private let day: UInt64 = 86_400_000

    @Test func `lasts for a week, and ends with the next upgrade`() {
        let watch = LoopbackWatch(version: "0.6.0", startMs: 100 * day)
        #expect(watch.isActive(in: "0.6.0", atMs: 107 * day - 1))
        #expect(!watch.isActive(in: "0.6.0", atMs: 107 * day))
        #expect(!watch.isActive(in: "0.6.1", atMs: 100 * day))
    }

    @Test func `is not prolonged by a clock that was years ahead`() {
        let watch = LoopbackWatch(version: "0.6.0", startMs: 1000 * day)
        #expect(!watch.isActive(in: "0.6.0", atMs: 100 * day))
    }
}
