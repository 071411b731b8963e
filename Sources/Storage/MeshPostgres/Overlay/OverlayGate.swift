// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Lets readers skip the join with the `Overlay` while none can be in their snapshot. The overlay
/// holds the newest values of frequently updated rows, but only during a long snapshot.
final class OverlayGate: Sendable {
    private let isJoinRequired: Mutex<Bool> = Mutex(false)
    private let plainReaders: DispatchGroup = DispatchGroup()

    func read<T>(_ body: (_ mustJoin: Bool) throws -> T) rethrows -> T {
        let mustJoin: Bool = isJoinRequired.withLock { isRequired in
            if !isRequired { plainReaders.enter() }
            return isRequired
        }
        defer { if !mustJoin { plainReaders.leave() } }
        return try body(mustJoin)
    }

    /// Call before an overlay begins. It waits for the readers that would miss it.
    func requireJoin() {
        isJoinRequired.withLock { $0 = true }
        plainReaders.wait()
    }

    /// Call once the merge has committed.
    func waiveJoin() { isJoinRequired.withLock { $0 = false } }
}
