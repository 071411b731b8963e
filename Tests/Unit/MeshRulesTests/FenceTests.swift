// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A client may have sent a refused request to another server too. So a refusal is final only once
/// all servers have *fenced* the request: promised never to apply it. The fixture has two servers.
@Suite struct `A refused request` {
    /// A request with two parts: it subtracts 1 from a counter that must not fall below zero
    /// (`hasFloor`), and creates a key in another namespace.
    private func sale() throws -> WriteRequest {
        let key = try RecordKey("a")
        let ticket = Write(.patch(Array(#"{"seat":1}"#.utf8)), key, condition: .hasNoValue)
        return WriteRequest(
            .init(scope: stock, writes: [Write(.increment(-1, hasFloor: true), key)]),
            [.init(scope: cards, writes: [ticket])], idempotency: ("sale", Blake2b.hash([UInt8(1)]))
        )
    }

    private func fenceSale(at store: Store) async throws -> Bool {
        let fence: RequestFence = try #require(try sale().fence(for: .floor))
        return await withCheckedContinuation { continuation in
            store.writer.retries.fence(fence) { continuation.resume(returning: $0) }
        }
    }

    @Test(arguments: StoreKind.allCases)
    func `is either applied or fenced at each server`(kind: StoreKind) async throws {
        let site = try await MergeSite(kind)
        // Each server adds 5, so either could apply the sale. The strings are idempotency keys.
        _ = try await site.one.add("a", 5, "in one")
        _ = try await site.other.add("a", 5, "in other")
        let receipts: [Receipt] = try await site.one.writer.write(sale())
        #expect(try await fenceSale(at: site.one) == false)
        #expect(try await fenceSale(at: site.other))
        await #expect(throws: StoreError.refused(.fenced(.floor))) {
            try await site.other.writer.write(sale())
        }
        // Not every server fenced the sale, so a retry must succeed once its records arrive.
        try await site.sync()
        #expect(try await site.other.writer.write(sale()).map(\.dot) == receipts.map(\.dot))
    }

    @Test(arguments: [false, true])
    func `has an unknown outcome if part of it has arrived`(isCounter: Bool) async throws {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 1, "in")
        _ = try await site.one.writer.write(sale())
        let rival = Write(.patch(Array(#"{"seat":2}"#.utf8)), try RecordKey("a"))
        _ = try await site.other.writer.write(WriteRequest(scope: cards, writes: [rival]))
        try site.other.reader.certificates.add(site.one.reader.identity.certificate)
        // Replicate only one part of the sale: either the subtraction or the new key.
        let part = StreamRequest.tail(isCounter ? stock : cards, site.one.reader.author, after: 0)
        for message in try site.one.reader.streams.next(part).messages {
            _ = try await site.other.receive(message)
        }
        await #expect(throws: StoreError.refused(.outcomeUnknown(.partlyReplicated))) {
            try await site.other.writer.write(sale())
        }
    }

    @Test func `is not final at a server that is catching up`() async throws {
        let site = try await MergeSite()
        site.one.reader.accessScopes.start(isNewOrRestored: true, isEmpty: false)
        await #expect(throws: StoreError.refused(.outcomeUnknown(.catchingUp))) {
            try await site.one.writer.write(sale())
        }
        #expect(try await fenceSale(at: site.one) == false)
    }
}
