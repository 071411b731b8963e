// SPDX-License-Identifier: Apache-2.0

import MeshEngine
import Synchronization
import Testing

@testable import Mesh

/// `EngineHandle` queues inputs for the replication engine, and wakes it as seldom as possible. A
/// lazy input may wait for the next wake-up, and `batching` postpones wake-ups until a store
/// transaction ends. The fixture counts wake-ups in place of an engine.
@Suite("The engine's queue") final class EngineHandleTests: Sendable {
    private let handle = EngineHandle()
    private let counter = Mutex<Int>(0)
    private var wakeups: Int { counter.withLock { $0 } }

    init() { handle.attach { [weak self] in self?.counter.withLock { $0 += 1 } } }

    private func drain() -> Int {
        var items: [EngineHandle.Item] = []
        _ = handle.take(into: &items)
        return items.count
    }

    @Test func `defers waking for lazy inputs until a normal one arrives or too many are queued`() {
        handle.batching { handle.post(.committed([]), isLazy: true) }
        #expect(wakeups == 0)
        handle.post(.syncNow)
        #expect(wakeups == 1 && drain() == 2)
        for _ in 0..<100 { handle.post(.committed([]), isLazy: true) }
        #expect(wakeups == 2 && drain() == 100)
    }

    @Test func `wakes once after a transaction, but at once for a tick`() {
        handle.batching {
            handle.post(.committed([]))
            #expect(wakeups == 0)
        }
        #expect(wakeups == 1 && drain() == 1)
        handle.batching {
            handle.post(.tick(wall: 1))
            #expect(wakeups == 2)
        }
    }
}
