// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import Testing

/// A server starts a new writer generation, with new logs, whenever it may have lost writes. A
/// request can be pinned to one generation. A file's metadata is pinned to that of its chunks, so
/// that both are in the same log and one acknowledgement covers them.
@Suite struct `A write that is pinned to a generation` {
    @Test func `is refused in another generation, unless it is an idempotent replay`() async throws
    {
        let (mesh, scope) = (try TestMesh(), Scope("prices@site/s1")!)
        let store = try await mesh.centre(["prices": .prices])
        // Flipping a bit gives a generation other than the current one.
        let ended = Author(
            node: store.reader.author.node,
            generation: WriterGeneration(store.reader.author.generation.value ^ 1))
        let put = Write(.put, try RecordKey("a"), contentType: "text/plain", body: [0x31])
        func write(by author: Author) async throws -> Dot? {
            var request = WriteRequest(scope: scope, writes: [put], idempotency: ("k", .zero))
            request.requiredAuthor = author
            return try await store.writer.write(request).first?.dot
        }

        await #expect(throws: StoreError.refused(.generationEnded)) { try await write(by: ended) }
        #expect(try store.values(scope, "a").isEmpty)
        let dot = try await write(by: store.reader.author)
        #expect(dot?.author == store.reader.author)
        #expect(try await write(by: ended) == dot)
    }
}
