// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Holds until something changes, and never again. Take it before reading what it covers.
package final class Validity: Sendable {
    private let hasEnded = Atomic<Bool>(false)

    /// It holds at first.
    package init() {}

    /// Whether nothing has changed yet.
    package var holds: Bool { !hasEnded.load(ordering: .acquiring) }

    /// Call this after the change is visible to readers, and before it is acknowledged.
    package func end() { hasEnded.store(true, ordering: .releasing) }
}

/// Extends the invalidation of the store's caches to what their users have derived from them.
final class Watches: Sendable {
    /// Beyond this many keys, every watch of a key ends.
    private static let keysMax: Int = 32_768

    private struct Keys {
        /// Keys are known by their hash. Two that collide only end each other's validity early.
        var byScope: [Scope: [Int: Validity]] = [:]
        var count: Int = 0

        mutating func end(_ scopes: some Sequence<Scope>) {
            for scope in scopes {
                guard let watched = byScope.removeValue(forKey: scope) else { continue }
                count -= watched.count
                for validity in watched.values { validity.end() }
            }
        }
    }

    private let keys = Mutex(Keys())
    private let currentAccess = Mutex(Validity())

    var access: Validity { currentAccess.withLock { $0 } }

    func validity(of key: RecordKey, in scope: Scope) -> Validity {
        let hash: Int = key.hashValue
        return keys.withLock { keys in
            if let known = keys.byScope[scope]?[hash] { return known }
            if keys.count >= Self.keysMax { keys.end(Array(keys.byScope.keys)) }
            let validity = Validity()
            keys.byScope[scope, default: [:]][hash] = validity
            keys.count += 1
            return validity
        }
    }

    func endAccess() {
        currentAccess.withLock { validity in
            validity.end()
            validity = Validity()
        }
    }

    func end(_ touched: TouchedKeys) {
        let touchesTokens: Bool =
            touched.touchesMesh && touched.scopes.contains { $0.namespace == AppToken.namespace }
        if touched.areUnknown || touchesTokens { endAccess() }
        keys.withLock { keys in
            if keys.byScope.isEmpty { return }
            if touched.areUnknown { return keys.end(Array(keys.byScope.keys)) }
            keys.end(touched.wholeScopes)
            for name in touched.names {
                guard let ended = keys.byScope[name.scope]?.removeValue(forKey: name.key.hashValue)
                else { continue }
                keys.count -= 1
                ended.end()
            }
        }
    }
}

extension Store {
    /// Holds while the tokens, the namespace policies and this server's groups stay the same.
    package var accessValidity: Validity { caches.watches.access }

    /// Holds while `get` returns the same for a key.
    package func validity(of key: RecordKey, in scope: Scope) -> Validity {
        caches.watches.validity(of: key, in: scope)
    }
}
