// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Tells readers whether their queries must read the `HotRowOverlay`. The overlay holds the newest
/// values of frequently updated rows, but exists only while a long-lived snapshot keeps PostgreSQL
/// from removing old row versions. At other times, readers save that SQL join.
final class OverlayGate: Sendable {
    private let isOverlayInUse: Mutex<Bool> = Mutex(false)
    private let readersIgnoringOverlay: DispatchGroup = DispatchGroup()

    func read<T>(_ body: (_ mustJoin: Bool) throws -> T) rethrows -> T {
        let mustReadOverlay: Bool = isOverlayInUse.withLock { isRequired in
            if !isRequired { readersIgnoringOverlay.enter() }
            return isRequired
        }
        defer { if !mustReadOverlay { readersIgnoringOverlay.leave() } }
        return try body(mustReadOverlay)
    }

    /// Waits for the reads that ignore the overlay to end.
    func willBeginOverlay() {
        isOverlayInUse.withLock { $0 = true }
        readersIgnoringOverlay.wait()
    }

    /// Call once the transaction that merges the overlay back into the tables has committed.
    func didEndOverlay() { isOverlayInUse.withLock { $0 = false } }
}
