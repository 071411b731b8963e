// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Decrements the counter with a floor. Returns nil on success, and otherwise the shortage.
private func sell(_ count: Int64 = 1, at store: Store, _ idempotencyKey: String) async throws
    -> FloorShortage?
{
    do {
        _ = try await store.add("a", -count, idempotencyKey, hasFloor: true)
        return nil
    } catch StoreError.refused(.floor(let shortage)) { return shortage }
}

private func give(_ shortage: FloorShortage, from giver: Store, to receiver: Store) async {
    await withCheckedContinuation { continuation in
        giver.writer.transfer(
            RightsRequest(shortage.missingRights, for: receiver.reader.author.node)
        ) {
            continuation.resume()
        }
    }
}

/// Decrements with a floor do not take a counter below zero, because a server may subtract only its
/// *rights*: what it has added itself or received from another. The last string of `add` and `sell`
/// is the idempotency key.
@Suite struct `A counter with a floor` {
    @Test(arguments: StoreKind.allCases)
    func `is never oversold during a network partition`(
        kind: StoreKind
    ) async throws {
        let site = try await MergeSite(kind)
        _ = try await site.one.add("a", 3, "in")
        try await site.sync()
        // The other server sees a value of three, but has no rights.
        let shortage = try #require(try await sell(at: site.other, "early"))
        #expect(shortage.value == 3 && shortage.missingRights.amount == 1)
        #expect(shortage.holders.map(\.amount) == [3])
        #expect("\(shortage)".contains("'a' has 3 left; this server holds the rights to 0 and"))
        await give(shortage, from: site.one, to: site.other)
        try await site.sync()
        // It has received half of the three rights, rounded down.
        #expect(try await sell(at: site.other, "first") == nil)
        #expect(try await sell(at: site.other, "second") != nil)
        for sale in ["third", "fourth"] { #expect(try await sell(at: site.one, sale) == nil) }
        #expect(try await sell(at: site.one, "fifth") != nil)
        try await site.sync()
        for store in [site.one, site.other] {
            #expect(try store.json(stock, "a") == #"{"value":0}"#)
            let end = try #require(try await sell(at: store, "end"))
            #expect(end.holders.isEmpty && "\(end)" == "'a' has 0 left")
        }
    }

    @Test func `transfers the requested rights, up to what the giver holds`() async throws {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 10, "in")
        try await site.sync()
        let seven = try #require(try await sell(7, at: site.other, "seven"))
        await give(seven, from: site.one, to: site.other)
        try await site.sync()
        #expect(try await sell(7, at: site.other, "seven") == nil)
        let nine = try #require(try await sell(9, at: site.other, "nine"))
        #expect(nine.missingRights.amount == 9 && nine.value == 3)
        await give(nine, from: site.one, to: site.other)
        await give(nine, from: site.one, to: site.other)
        // The giver handed over seven rights and then its last three, and refused the third
        // request.
        #expect(site.one.reader.statistics.counts.rightsTransfers == 2)
        #expect(site.one.reader.statistics.counts.transfersRefused == 1)
        #expect(try await sell(at: site.one, "one") != nil)
    }

    @Test func `limits sales to the value left by decrements without a floor`() async throws {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 10, "in")
        _ = try await site.other.add("a", -6, "stolen")
        try await site.sync()
        let five = try #require(try await sell(5, at: site.one, "five"))
        // The counter itself is too low, so no peer is asked for rights.
        #expect(five.value == 4 && five.holders.isEmpty)
        #expect(try await sell(4, at: site.one, "four") == nil)
    }

    @Test func `keeps a server's rights across a restart`() async throws {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 2, "in")
        site.one.close()
        let again = try site.mesh.store(site.one.reader.identity)
        #expect(try await sell(at: again, "one") == nil)
        #expect(try await sell(2, at: again, "two") != nil)
    }

    @Test func `checks the sum of a batch's decrements`() async throws {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 2, "in")
        let write = Write(.increment(-1, hasFloor: true), try RecordKey("a"))
        var request = WriteRequest(scope: stock, writes: [write, write, write])
        request.idempotency = ("three", .zero)
        let three = request
        await #expect(throws: StoreError.self) { _ = try await site.one.writer.write(three) }
        #expect(try site.one.json(stock, "a") == #"{"value":2}"#)
        request = WriteRequest(scope: stock, writes: [write, write])
        request.idempotency = ("two", .zero)
        #expect(try await site.one.writer.write(request).last?.value == 0)
    }
}
