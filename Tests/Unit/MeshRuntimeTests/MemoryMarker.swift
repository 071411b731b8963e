// SPDX-License-Identifier: Apache-2.0

import MeshRuntime
import Synchronization

/// An in-memory stand-in for the file that marks a database as not yet caught up with its peers.
final class MemoryMarker: CatchUpMarker {
    private let content: Mutex<[UInt8]?> = Mutex(nil)

    func read() -> [UInt8]? { content.withLock { $0 } }
    func write(_ bytes: [UInt8]) { content.withLock { $0 = bytes } }
    func remove() { content.withLock { $0 = nil } }
}
