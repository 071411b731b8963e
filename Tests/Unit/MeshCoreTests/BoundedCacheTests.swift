// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

@Test func `a full bounded cache is emptied only by a new key`() {
    var cache = BoundedCache<Int, String>(capacity: 2)
    cache[1] = "a"
    cache[2] = "b"
    cache[2] = "c"
    cache[3] = nil
    #expect([cache[1], cache[2]] == ["a", "c"])
    cache[3] = "d"
    #expect([cache[1], cache[2], cache[3]] == [nil, nil, "d"])
}
