// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Everything that a store caches of its records, and the rules for invalidating it.
final class ReadCaches: Sendable {
    /// The value is nil for a key that is known to be absent. Costs are estimated bytes.
    let keys: ScopedCache<RecordKey, KeyState?> = ScopedCache(
        capacity: 4 << 20, entryCostMax: 256 << 10
    ) { _, state in (state??.versions ?? []).reduce(512) { $0 + $1.record.body.count + 256 } }
    /// Encoded pages of lists, by their query.
    let lists: ScopedCache<String, [UInt8]> = ScopedCache(
        capacity: 4 << 20, entryCostMax: 1 << 20
    ) { query, page in query.utf8.count + (page?.count ?? 0) + 256 }
    let policies: ScopedCache<String, CurrentPolicy> = ScopedCache(capacity: 4 << 20) { name, _ in
        name.utf8.count + 128
    }
    /// Values that the store's users compute from a scope, by their type.
    let derived: ScopedCache<ObjectIdentifier, any Sendable> = ScopedCache(capacity: 64)
    /// Valid for one feed position, so it needs no invalidation.
    let bookmarks = Mutex(BookmarkCache())
    let counts = CountCache()
    /// Flags that tell caches outside the store that a key has changed. They are indexed by the
    /// key's hash, so a collision only invalidates an entry early.
    fileprivate let watches: ScopedCache<Int, Never> = ScopedCache(capacity: 32_768)
    fileprivate let access: Mutex<Validity> = Mutex(Validity())

    /// Call after a commit, and before its writes are acknowledged.
    func invalidate(_ touched: TouchedKeys, policies touchesPolicies: Bool) {
        keys.invalidate(touched) { $0 }
        lists.invalidate(touched)
        derived.invalidate(touched)
        if touchesPolicies { invalidatePolicies() }
        // End the validity flags last, or a reader could pair a new flag with a stale cache entry.
        let touchesTokens: Bool =
            touched.touchesSystemScopes
            && touched.scopes.contains { $0.namespace == AppToken.namespace }
        if touched.areUnknown || touchesTokens { invalidateAccess() }
        watches.invalidate(touched) { $0.hashValue }
    }

    func invalidatePolicies() {
        policies.removeAll()
        invalidateAccess()
    }

    func invalidateAccess() { access.withLock { exchange(&$0, with: Validity()).invalidate() } }

    /// Call after another process has committed.
    func invalidateAll() {
        invalidate(.unknown, policies: true)
        counts.invalidate()
    }
}

extension StoreReader {
    /// Stays valid until the tokens, the namespace policies or this server's groups change.
    package var accessValidity: Validity { caches.access.withLock { $0 } }

    /// Stays valid until the result of `get` for the key changes.
    package func validity(of key: RecordKey, in scope: Scope) -> Validity {
        caches.watches.lookUp(key.hashValue, in: scope).validity
    }

    /// Returns the encoded page for a list query from memory, until its scope changes.
    package func cachedPage(_ query: String, in scope: Scope, encode: () throws -> [UInt8]) rethrows
        -> [UInt8]
    {
        let entry = caches.lists.lookUp(query, in: scope)
        if let cached = entry.value { return cached }
        let page: [UInt8] = try encode()
        caches.lists.fill(entry, with: page, for: query, in: scope)
        return page
    }
}
