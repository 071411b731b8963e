// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A flag that is true until the data that it covers changes. Take it before reading that data.
package final class Validity: Sendable {
    private let hasEnded: Atomic<Bool> = Atomic(false)

    package init() {}

    package var holds: Bool { !hasEnded.load(ordering: .acquiring) }

    /// Call this after the change is visible to readers, and before it is acknowledged.
    package func end() { hasEnded.store(true, ordering: .releasing) }
}
