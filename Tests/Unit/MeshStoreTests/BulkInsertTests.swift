// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import Testing

/// Records are inserted 32 at a time with `INSERT OR IGNORE`, which could silently skip one.
@Suite struct `A multi-row insert` {
    @Test func `stores every record although a corrupt row has the same sequence number`()
        async throws
    {
        let mesh = try TestMesh()
        let (store, menu) = (try await mesh.centre(["menu": .menu]), Scope("menu@all")!)
        try await store.put(menu, "first", "1")
        // Give the stored row a sequence number that the next 40 records (2 to 41) will need.
        try mesh.corrupt(
            store.reader.identity, "UPDATE record SET sequence = 17 WHERE key = 'first'")
        let keys = try (10..<50).map { try RecordKey("k\($0)") }
        _ = try await store.writer.write(
            WriteRequest(scope: menu, writes: keys.map { Write(.put, $0) }))
        #expect(try store.reader.list(menu, prefix: [], after: nil, limit: 100).map(\.key) == keys)
        #expect(try store.reader.liveCount(in: menu) == keys.count)
    }
}
