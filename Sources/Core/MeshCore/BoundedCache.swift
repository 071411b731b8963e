// SPDX-License-Identifier: Apache-2.0

/// A dictionary that empties itself when a new key would exceed its capacity.
///
/// This needs no bookkeeping on a hit, and the result does not depend on the order of hashes.
@usableFromInline
package struct BoundedCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline let capacity: Int
    @usableFromInline var entries: [Key: Value] = [:]

    package init(capacity: Int) { self.capacity = capacity }

    @inlinable package subscript(key: Key) -> Value? {
        get { entries[key] }
        set {
            if entries.count >= capacity, newValue != nil, entries[key] == nil { entries = [:] }
            entries[key] = newValue
        }
    }
}
