// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Mesh

/// `LastKnown` returns the previous value when a read hangs, as on a frozen disk. A caller stops
/// waiting for the read when its `giveUp` closure returns.
@Suite struct `A last known value` {
    private let never: @Sendable () async throws -> Void = {
        try await Task.sleep(for: .seconds(600))
    }

    @Test func `is returned while its source hangs, and is read again afterwards`() async throws {
        let known = LastKnown(0)
        let (disk, thaw) = AsyncStream.makeStream(of: Void.self)
        let (began, begin) = AsyncStream.makeStream(of: Void.self)
        // Each read adds 1. The second read signals that it has begun, and hangs until `thaw`.
        let read: LastKnown<Int>.Read = { last in
            if last == 1 {
                begin.finish()
                for await _ in disk {}
            }
            return last + 1
        }
        let first = try await known.value(read: read, giveUp: never)
        #expect(first == 1)
        // These callers give up once the second read hangs, and get the previous value.
        for _ in 0..<3 {
            let value = try await known.value(read: read) { for await _ in began {} }
            #expect(value == 1)
        }
        thaw.finish()
        // The hung read returns 2, but it began before this call, so a new read follows.
        let last = try await known.value(read: read, giveUp: never)
        #expect(last == 3)
    }
}
