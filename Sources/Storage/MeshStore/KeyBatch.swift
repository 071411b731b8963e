// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
package import MeshRules

/// Reads keys in order, as `StoreReader.get` would, with one snapshot for the uncached ones.
package struct KeyBatch {
    /// A snapshot ends after this many bytes of values, because the caller may not want the rest.
    private static let bytesMax = 1 << 20
    /// Each key of a snapshot reserves a cache entry, and these must not fill the cache.
    private static let keysMax: Int = 256

    private let store: StoreReader
    private var names: ArraySlice<KeyName>
    /// The states that were read ahead. They belong to the leading elements of `names`.
    private var ready: ArraySlice<KeyState?> = []

    package init(_ names: [KeyName], in store: StoreReader) {
        (self.names, self.store) = (names[...], store)
    }

    /// The state of the next key; nil if nothing is known of it, or after the last key.
    package mutating func next() throws -> KeyState? {
        guard let name: KeyName = names.first else { return nil }
        defer { names.removeFirst() }
        if ready.isEmpty {
            if let cached = store.caches.keys.lookUp(name.key, in: name.scope).value {
                return cached
            }
            ready = try readAhead()[...]
        }
        return ready.removeFirst()
    }

    private func readAhead() throws -> [KeyState?] {
        let cache: ScopedCache<RecordKey, KeyState?> = store.caches.keys
        let entries = names.prefix(Self.keysMax).map { ($0, cache.lookUp($0.key, in: $0.scope)) }
        let states: [KeyState?] = try store.read { snapshot in
            var (states, bytes): ([KeyState?], Int) = ([], 0)
            for (name, entry) in entries {
                let state: KeyState? =
                    if let cached = entry.value { cached } else { try snapshot.state(of: name) }
                states.append(state)
                for version in state?.versions ?? [] { bytes += version.record.body.count }
                if bytes > Self.bytesMax { break }
            }
            return states
        }
        for case ((let name, let entry), let state?) in zip(entries, states) {
            if entry.value == nil { cache.fill(entry, with: state, for: name.key, in: name.scope) }
        }
        return states
    }
}
