// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import Synchronization

/// A machine's wall clock, which can be wrong.
final class WallClock: Sendable {
    private let milliseconds: Mutex<Int64>

    init(at start: Int64) { milliseconds = Mutex(start) }

    /// Milliseconds since 1970.
    var wall: UInt64 { UInt64(max(0, milliseconds.withLock { $0 })) }

    func advance(by duration: Duration) {
        milliseconds.withLock { $0 += duration.nanoseconds / 1_000_000 }
    }

    func set(to wall: UInt64) { milliseconds.withLock { $0 = Int64(clamping: wall) } }

    /// Moves by whole seconds, so that centuries do not overflow.
    func jump(by duration: Duration) {
        let (seconds, _) = duration.components
        milliseconds.withLock { $0 += seconds * 1000 }
    }
}
