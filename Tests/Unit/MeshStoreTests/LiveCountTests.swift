// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import Testing

private let prices = Scope("prices@site/s1")!

/// Each scope's number of live records is stored in the table `meta`, to avoid a scan. The fixture
/// has 20 records. After a test deletes a row with raw SQL, a count of 20 shows that the store has
/// read the total, whereas a recount would give 19.
@Suite struct `The count of a scope's records` {
    private let mesh: TestMesh
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        identity = mesh.identity("n")
        let centre = try await mesh.centre(["prices": .prices])
        let store = try mesh.store(identity)
        #expect(try await store.reconcile(with: centre) != nil)
        for number in 0..<20 { try await store.put(prices, "k\(number)", "v") }
        store.close()
    }

    /// Runs SQL on the closed database, reopens the store, and returns its count of live records.
    private func liveCount(after sql: String, write: Bool = false) async throws -> Int {
        try mesh.corrupt(identity, sql)
        let store = try mesh.store(identity)
        defer { store.close() }
        if write { try await store.put(prices, "one more", "v") }
        return try store.reader.liveCount(in: prices)
    }

    @Test func `is read from a stored total, not recounted`() async throws {
        #expect(try await liveCount(after: "DELETE FROM record WHERE key = 'k7'") == 20)
    }

    @Test func `is recounted if the total is corrupt, and stored by the next write`()
        async throws
    {
        let corruption = "UPDATE meta SET value = zeroblob(16) WHERE name LIKE 'live %'"
        #expect(try await liveCount(after: corruption) == 20)
        #expect(try await liveCount(after: corruption, write: true) == 21)
        #expect(
            try await liveCount(after: "DELETE FROM record WHERE key = 'k7'") == 21,
            "the stored total is used again")
    }

    @Test func `is recounted if the total is lost`() async throws {
        #expect(try await liveCount(after: "DELETE FROM meta WHERE name LIKE 'live %'") == 20)
    }

    @Test func `is unchanged when a new record replaces a corrupt row at the same log position`()
        async throws
    {
        // Give a row the author and sequence number of the next write. The reopened store writes as
        // a new author, starting at sequence number 1.
        let count = try await liveCount(
            after: """
                UPDATE record SET author = (SELECT max(id) + 1 FROM author), sequence = 1
                WHERE key = 'k3';
                """, write: true)
        #expect(count == 20)
    }
}
