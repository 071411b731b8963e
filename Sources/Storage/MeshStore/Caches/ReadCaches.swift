// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Everything that a store caches of its records, and the rules for invalidating it.
final class ReadCaches: Sendable {
    let keys = Mutex(KeyCache())
    let lists = ListCache()
    let policies = Mutex(PolicyCache())
    /// Valid for one feed position, so it needs no invalidation.
    let bookmarks = Mutex(Bookmarks())
    let counts = CountCache()
    let derived: DerivedValues = DerivedValues()
    let watches: Watches = Watches()

    /// Call after a commit and before its jobs are answered.
    func invalidate(_ touched: TouchedKeys, policies touchesPolicies: Bool) {
        keys.withLock { $0.forget(touched) }
        lists.forget(touched)
        derived.invalidate(touched)
        if touchesPolicies { invalidatePolicies() }
        // This comes last, so that a new validity never covers an old entry of the caches above.
        watches.end(touched)
    }

    func invalidatePolicies() {
        policies.withLock { $0.forget() }
        watches.endAccess()
    }

    /// Call after another process has committed.
    func invalidateAll() {
        invalidate(.unknown, policies: true)
        counts.invalidate()
    }
}

/// Values that the store's users compute from the records of a scope, one for each type.
final class DerivedValues: Sendable {
    private struct Entry {
        let scope: Scope
        var value: (any Sendable)?
        var generation: UInt64 = 0
    }

    private let entries: Mutex<[ObjectIdentifier: Entry]> = Mutex([:])

    /// Loads outside the lock, which event loops take. A value that was read before a change is
    /// not cached after it.
    func value<Value: Sendable>(of scope: Scope, orLoad load: () throws -> Value) throws -> Value {
        let key = ObjectIdentifier(Value.self)
        let known: Entry = entries.withLock { entries in
            if let entry = entries[key] { return entry }
            let entry = Entry(scope: scope)
            entries[key] = entry
            return entry
        }
        guard known.scope == scope else { return try load() }
        if let cached = known.value, let value = cached as? Value { return value }
        let value: Value = try load()
        entries.withLock { if $0[key]?.generation == known.generation { $0[key]?.value = value } }
        return value
    }

    func invalidate(_ touched: TouchedKeys) {
        entries.withLock { entries in
            for (key, entry) in entries
            where touched.areUnknown || touched.scopes.contains(entry.scope) {
                entries[key] = Entry(scope: entry.scope, generation: entry.generation + 1)
            }
        }
    }
}
