// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A flag that is true until the data that it covers changes. Take it before reading that data.
package final class Validity: Sendable {
    private let isInvalidated: Atomic<Bool> = Atomic(false)

    package init() {}

    package var isValid: Bool { !isInvalidated.load(ordering: .acquiring) }

    /// Call this after the change is visible to readers, and before it is acknowledged.
    package func invalidate() { isInvalidated.store(true, ordering: .releasing) }
}
