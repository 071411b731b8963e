// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import Testing

private let carts = Scope("carts@site/s1")!
private let sales = Scope("sales@site/s1")!

private func put(_ text: String) -> Write.Effect {
    .put(contentType: "application/json", body: Array(text.utf8))
}

@Suite struct `The evidence of a replay` {
    private let mesh: TestMesh
    private let centre: Store
    private var one: Store
    private let other: Store

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre([
            "carts": NamespacePolicy(audience: .site, writers: .site, merge: .register),
            "cards": NamespacePolicy(audience: .site, writers: .site, merge: .fields),
            "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
            "sales": NamespacePolicy(audience: .site, writers: .site, merge: .log),
        ])
        one = try mesh.store(mesh.identity("one"))
        other = try mesh.store(mesh.identity("other"))
        for store in [one, other] { #expect(try await store.reconcile(with: centre) != nil) }
    }

    /// Writes the keys "0", "1" and so on. All retryable requests have the same idempotency key.
    @discardableResult
    private func send(
        _ effects: Write.Effect..., to store: Store, in scope: Scope, isRetryable: Bool = false
    ) async throws -> [Receipt] {
        let writes = try effects.enumerated().map { Write($1, try RecordKey("\($0)")) }
        let name = isRetryable ? "request" : UUID().uuidString
        let content = Blake2b.hash(Array("\(effects)".utf8))
        return try await store.writer.write(
            WriteRequest(scope: scope, writes: writes, idempotency: (name, content)))
    }

    private func evidence(of effect: Write.Effect, at store: Store, in scope: Scope) async throws
        -> Dot?
    {
        let receipt = try await send(effect, to: store, in: scope, isRetryable: true)[0]
        #expect(receipt.isReplayed)
        return receipt.evidence
    }

    private func sync() async throws { #expect(try await one.reconcile(with: other) != nil) }

    /// Restarts `one`, which begins a new generation.
    private mutating func restart(after corruption: String? = nil) throws {
        let identity = one.reader.identity
        one.close()
        if let corruption { try mesh.corrupt(identity, corruption) }
        one = try mesh.store(identity, clock: { 1_700_000_001_000 })
        try one.scrubAll()
    }

    @Test(arguments: [(carts, put("1")), (sales, put("1")), (stock, .increment(1))])
    func `is the write's own record while that is live`(scope: Scope, effect: Write.Effect)
        async throws
    {
        let first = try await send(effect, to: one, in: scope, isRetryable: true)[0]
        #expect(first.evidence == nil)
        #expect(try await evidence(of: effect, at: one, in: scope) == first.dot)
    }

    @Test func `is another server's value that has replaced the write`() async throws {
        try await send(put("1"), to: one, in: carts, isRetryable: true)
        try await sync()
        let next = try await send(put("2"), to: other, in: carts)[0]
        try await sync()
        #expect(try await evidence(of: put("1"), at: one, in: carts) == next.dot)
    }

    @Test mutating func `is not a concurrent value`() async throws {
        try await send(put("1"), to: one, in: carts, isRetryable: true)
        try await send(put("2"), to: other, in: carts)
        try await sync()
        let node = Hex.encode(one.reader.author.node.array)
        let own = "SELECT id FROM author WHERE lower(hex(node)) = '\(node)'"
        try restart(after: "DELETE FROM record WHERE key = '0' AND author IN (\(own))")
        #expect(try one.text(carts, "0") == "2")
        #expect(try await evidence(of: put("1"), at: one, in: carts) == nil)
    }

    @Test(arguments: [false, true])
    mutating func `is a later cell, at its author and at a neighbour`(restarts: Bool) async throws {
        try await send(.increment(1), to: one, in: stock, isRetryable: true)
        try await sync()
        if restarts { try restart() }
        // A cell lists only its last 64 increments.
        for _ in 0..<64 { try await send(.increment(1), to: one, in: stock) }
        let last = try await send(.increment(1), to: one, in: stock)[0]
        try await sync()
        for store in [one, other] {
            #expect(try await evidence(of: .increment(1), at: store, in: stock) == last.dot)
        }
    }

    @Test mutating func `is not a cell that lacks the increment`() async throws {
        try await send(.increment(10), to: one, in: stock)
        try await sync()
        try await send(.increment(1), to: one, in: stock, isRetryable: true)
        try restart(after: "DELETE FROM record WHERE key = '0'")
        _ = try await one.reconcile(with: other)
        try await send(.increment(5), to: one, in: stock)
        #expect(try one.text(stock, "0") == #"{"value":15}"#)
        #expect(try await evidence(of: .increment(1), at: one, in: stock) == nil)
    }

    @Test func `of fields is only a version of the whole object`() async throws {
        let object = put(#"{"a":1,"b":1}"#)
        try await send(object, to: one, in: cards, isRetryable: true)
        #expect(try await evidence(of: object, at: one, in: cards) == nil)
        try await send(put(#"{"a":1,"b":2}"#), to: one, in: cards)
        #expect(try await evidence(of: object, at: one, in: cards) == nil)
        let deletion = try await send(.delete, to: one, in: cards)[0]
        #expect(try await evidence(of: object, at: one, in: cards) == deletion.dot)
    }

    @Test func `is left out if another write of its scope has none`() async throws {
        let object = put(#"{"a":1}"#)
        try await send(object, object, to: one, in: cards, isRetryable: true)
        try await send(.delete, to: one, in: cards)
        let receipts = try await send(object, object, to: one, in: cards, isRetryable: true)
        #expect(receipts.map(\.isReplayed) == [true, true])
        #expect(receipts.map(\.evidence) == [nil, nil])
    }

    @Test func `is left out if a record of the batch has never arrived`() async throws {
        try await send(put("1"), put("1"), to: one, in: carts, isRetryable: true)
        try await send(put("2"), to: one, in: carts)
        // The centre passes on no superseded record.
        for store in [one, other] { #expect(try await store.reconcile(with: centre) != nil) }
        let receipts = try await send(put("1"), put("1"), to: other, in: carts, isRetryable: true)
        #expect(receipts.map(\.isReplayed) == [true, true])
        #expect(receipts.map { $0.dot != nil } == [false, true])
        #expect(receipts.map(\.evidence) == [nil, nil])
    }
}
