// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshRules
import MeshStore
import MeshTesting
import Testing

/// A `Validity` is a flag that tells an external cache whether its data is still current. The store
/// tracks up to 32,768 keys, and invalidates them all when one more is added.
@Suite struct `The cache validity of a key` {
    @Test func `ends with a write of that key, or when the caches are dropped`() async throws {
        let server = try await MenuServer()
        let store: Store = server.store
        defer { store.close() }
        let soup: Validity = store.reader.validity(of: try RecordKey("soup"), in: server.scope)
        let cake: Validity = store.reader.validity(of: try RecordKey("cake"), in: server.scope)
        let access: Validity = store.reader.accessValidity
        try await store.put(server.scope, "soup", "leek")
        #expect([soup.isValid, cake.isValid, access.isValid] == [false, true, true])
        store.reader.dropCaches()
        #expect(
            [cake.isValid, access.isValid, store.reader.accessValidity.isValid] == [
                false, false, true,
            ])
    }

    @Test func `ends when too many keys are watched`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        let all: [Validity] = try (0...32_768).map {
            server.store.reader.validity(of: try RecordKey("k\($0)"), in: server.scope)
        }
        #expect(all.filter(\.isValid).count == 1)
    }
}
