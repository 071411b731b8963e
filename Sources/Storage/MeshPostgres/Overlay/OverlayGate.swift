// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Tells readers whether their queries must read the `HotRowOverlay`. The overlay holds the newest
/// values of frequently updated rows, but exists only while a long-lived snapshot keeps PostgreSQL
/// from removing old row versions. At other times, readers save that SQL join.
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

    /// Waits for the reads that ignore the overlay to end.
    func requireJoin() {
        isJoinRequired.withLock { $0 = true }
        plainReaders.wait()
    }

    /// Call once the transaction that merges the overlay back into the tables has committed.
    func waiveJoin() { isJoinRequired.withLock { $0 = false } }
}
