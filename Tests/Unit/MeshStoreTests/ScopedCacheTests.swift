// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

@testable import MeshRules
@testable import MeshStore

/// A reader reserves an entry with `lookUp`, reads the database, and calls `fill`. If a commit has
/// changed the data in between, the value must not be cached.
@Suite struct `A scoped cache` {
    private let menu = Scope(namespace: "menu", audience: .all)
    private let stock = Scope(namespace: "stock", audience: .all)
    /// Each value is its own cost.
    private let cache = ScopedCache<String, Int>(capacity: 10, entryCostMax: 6) { $1 ?? 1 }

    private func put(_ key: String, _ value: Int) {
        cache.fill(cache.lookUp(key, in: menu), with: value, for: key, in: menu)
    }

    private func value(_ key: String) -> Int? { cache.lookUp(key, in: menu).value }

    @Test(arguments: [true, false])
    func `refuses only the values that a commit outdated during their read`(byKey: Bool) throws {
        let names: [(String, Scope)] = [("soup", menu), ("cake", menu), ("soup", stock)]
        let reserved = names.map { cache.lookUp($0, in: $1) }
        var touched = TouchedKeys()
        touched.add(menu, try RecordKey("soup"))
        if byKey { cache.invalidate(touched) { $0.description } } else { cache.invalidate(touched) }
        // A later reader's reservation must not admit the earlier reader's value.
        #expect(value("soup") == nil)
        for ((key, scope), entry) in zip(names, reserved) {
            cache.fill(entry, with: 2, for: key, in: scope)
        }
        let cached: [Int?] = names.map { cache.lookUp($0, in: $1).value }
        #expect(cached == [nil, byKey ? 2 : nil, 2])
    }

    @Test func `keeps only the newest value when it overflows`() {
        put("a", 4)
        put("b", 4)
        #expect(value("a") == 4)
        put("c", 4)
        #expect(value("a") == nil)
        #expect(value("c") == 4)
    }

    @Test func `counts a value once when two readers fill it`() {
        put("a", 4)
        let reserved = cache.lookUp("b", in: menu)
        put("b", 4)
        cache.fill(reserved, with: 4, for: "b", in: menu)
        #expect(value("a") == 4)
    }

    @Test func `does not evict for a value that is too large`() {
        put("a", 6)
        put("b", 7)
        #expect(value("a") == 6)
        #expect(value("b") == nil)
    }
}
