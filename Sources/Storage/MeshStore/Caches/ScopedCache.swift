// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import Synchronization

/// A bounded cache of values that were read from a scope, which commits invalidate.
///
/// A reader calls `lookUp`, and after a miss reads the database and calls `fill`. The lookup
/// reserves an entry, and removing an entry ends its validity, so a value that was read before a
/// commit is never cached after it. A full cache removes all its entries.
final class ScopedCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    struct Entry {
        /// Nil while the entry is only reserved.
        let value: Value?
        let validity: Validity
        fileprivate let cost: Int
    }

    private struct State {
        var entries: [Scope: [Key: Entry]] = [:]
        var cost: Int = 0

        mutating func didRemove(_ entry: Entry) {
            cost -= entry.cost
            entry.validity.invalidate()
        }

        mutating func remove(_ scope: Scope) {
            for entry in (entries.removeValue(forKey: scope) ?? [:]).values { didRemove(entry) }
        }

        mutating func removeAll() { for scope in entries.keys { remove(scope) } }

        mutating func set(_ entry: Entry, for key: Key, in scope: Scope) {
            let old: Entry? = entries[scope, default: [:]].updateValue(entry, forKey: key)
            cost += entry.cost - (old?.cost ?? 0)
        }
    }

    private let state: Mutex<State> = Mutex(State())
    private let capacity: Int
    private let entryCostMax: Int
    private let cost: @Sendable (Key, Value?) -> Int

    /// - Parameter capacity: The limit for the total cost, which by default counts the entries.
    init(
        capacity: Int, entryCostMax: Int = .max,
        cost: @escaping @Sendable (Key, Value?) -> Int = { _, _ in 1 }
    ) {
        self.capacity = capacity
        self.entryCostMax = entryCostMax
        self.cost = cost
    }

    func lookUp(_ key: Key, in scope: Scope) -> Entry {
        state.withLock { state in
            if let existing = state.entries[scope]?[key] { return existing }
            let entry = Entry(value: nil, validity: Validity(), cost: cost(key, nil))
            if state.cost + entry.cost > capacity { state.removeAll() }
            state.set(entry, for: key, in: scope)
            return entry
        }
    }

    /// Caches a value, unless it is too large or its entry was removed or filled since the lookup.
    func fill(_ reserved: Entry, with value: Value, for key: Key, in scope: Scope) {
        let cost: Int = cost(key, value)
        state.withLock { state in
            guard reserved.validity.isValid, cost <= entryCostMax,
                state.entries[scope]?[key]?.value == nil
            else { return }
            let isFull: Bool = state.cost - reserved.cost + cost > capacity
            if isFull { state.removeAll() }
            let validity: Validity = isFull ? Validity() : reserved.validity
            state.set(Entry(value: value, validity: validity, cost: cost), for: key, in: scope)
        }
    }

    func removeAll() { state.withLock { $0.removeAll() } }

    /// Removes the entries that a commit may have outdated.
    ///
    /// - Parameter key: Names the only entry that depends on a record. Without it, every entry
    ///   depends on its whole scope.
    func invalidate(_ touched: TouchedKeys, key: ((RecordKey) -> Key)? = nil) {
        state.withLock { state in
            if touched.areUnknown { state.removeAll() }
            for scope in key == nil ? touched.scopes : touched.wholeScopes { state.remove(scope) }
            guard let key, !state.entries.isEmpty else { return }
            for name in touched.keys {
                let removed: Entry? = state.entries[name.scope]?.removeValue(forKey: key(name.key))
                if let removed { state.didRemove(removed) }
            }
        }
    }
}
