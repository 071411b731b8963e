// SPDX-License-Identifier: Apache-2.0

import MeshRuntime
import Synchronization

final class MemoryMarker: CatchUpMarker {
    private let content: Mutex<[UInt8]?> = Mutex(nil)

    func read() -> [UInt8]? { content.withLock { $0 } }
    func write(_ bytes: [UInt8]) { content.withLock { $0 = bytes } }
    func remove() { content.withLock { $0 = nil } }
}
