// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
package import MeshRules
internal import Synchronization

/// Reads a list of keys in order, as `Store.get` would, with one snapshot for the uncached ones.
package struct KeyBatch {
    /// A snapshot ends after this many bytes of values, because the caller may not want the rest.
    private static let bytesMax = 1 << 20

    private let store: Store
    private var names: ArraySlice<KeyName>
    /// The states of the first of `names`.
    private var ready: ArraySlice<KeyState?> = []

    package init(_ names: [KeyName], in store: Store) {
        (self.names, self.store) = (names[...], store)
    }

    /// The state of the next key; nil if nothing is known of it, or after the last key.
    package mutating func next() throws -> KeyState? {
        guard let name: KeyName = names.first else { return nil }
        defer { names.removeFirst() }
        if ready.isEmpty {
            if let known = cached(name) { return known }
            ready = try readAhead()[...]
        }
        return ready.removeFirst()
    }

    private func cached(_ name: KeyName) -> KeyState?? { store.caches.keys.withLock { $0[name] } }

    private func readAhead() throws -> [KeyState?] {
        let generation: UInt64 = store.caches.keys.withLock { $0.generation }
        let states: [KeyState?] = try store.read { snapshot in
            var (states, bytes): ([KeyState?], Int) = ([], 0)
            for name in names {
                let state: KeyState? =
                    if let known = cached(name) { known } else { try snapshot.state(of: name) }
                states.append(state)
                for version in state?.versions ?? [] { bytes += version.record.body.count }
                if bytes > Self.bytesMax { break }
            }
            return states
        }
        for case (let name, let state?) in zip(names, states) {
            store.caches.keys.withLock { $0.note(state, of: name, read: generation) }
        }
        return states
    }
}
