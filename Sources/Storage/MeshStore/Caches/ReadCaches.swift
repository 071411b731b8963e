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
    /// The known records of each scope, as of a number of transactions.
    let counts = Mutex<(written: Int, counts: [Scope: UInt64])?>(nil)
    let tokens: ScopeCache<AppTokens>
    /// Token authors whose certificate covers this server's grants. Certificates only accumulate.
    let tokenAuthors = Mutex<Set<NodeID>>([])
    let addresses: ScopeCache<[NodeID: AppAddresses]>

    init(site: String, appSite: String) {
        tokens = ScopeCache(SiteTokens.scope(of: appSite))
        addresses = ScopeCache(SiteAddresses.scope(of: site))
    }

    /// Call after a commit and before its jobs are answered.
    func invalidate(_ touched: TouchedKeys, policies touchesPolicies: Bool) {
        keys.withLock { $0.forget(touched) }
        lists.forget(touched)
        tokens.invalidate(touched)
        addresses.invalidate(touched)
        if touchesPolicies { policies.withLock { $0.forget() } }
    }

    /// Call after another process has committed.
    func invalidateAll() {
        invalidate(.unknown, policies: true)
        counts.withLock { $0 = nil }
    }
}

/// One value derived from the records of one scope.
final class ScopeCache<Value: Sendable>: Sendable {
    private let scope: Scope
    private let cached = Mutex<(value: Value?, generation: UInt64)>((nil, 0))

    init(_ scope: Scope) { self.scope = scope }

    /// Loads outside the lock, which event loops take. A value that was read before a change is
    /// not cached after it.
    func value(orLoad load: () throws -> Value) throws -> Value {
        let known = cached.withLock { $0 }
        if let value = known.value { return value }
        let value = try load()
        cached.withLock { if $0.generation == known.generation { $0.value = value } }
        return value
    }

    func invalidate(_ touched: TouchedKeys) {
        guard touched.areUnknown || touched.scopes.contains(scope) else { return }
        cached.withLock { $0 = (nil, $0.generation + 1) }
    }
}
