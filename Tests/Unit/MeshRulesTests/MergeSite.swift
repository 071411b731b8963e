// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A namespace of counters.
let stock = Scope("stock@site/s1")!
/// A namespace of JSON objects that merge field by field. The helpers default to the key "p".
let cards = Scope("cards@site/s1")!
private let namespaces: [String: NamespacePolicy] = [
    "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
    "cards": NamespacePolicy(audience: .site, writers: .site, merge: .fields),
]

extension Store {
    /// Increments a counter in `stock`.
    func add(
        _ key: String, _ amount: Int64, _ idempotencyKey: String, hasFloor: Bool = false
    ) async throws -> Receipt? {
        var request = WriteRequest(
            scope: stock,
            writes: [Write(.increment(amount, hasFloor: hasFloor), try RecordKey(key))])
        request.idempotency = (idempotencyKey, Blake2b.hash(Array("\(key) \(amount)".utf8)))
        return try await writer.write(request).first
    }

    func change(
        _ effect: Write.Effect, _ key: String = "p"
    ) async throws -> Receipt? {
        try await writer.write(
            WriteRequest(scope: cards, writes: [Write(effect, try RecordKey(key))])
        ).first
    }

    func put(_ text: String) async throws {
        _ = try await change(.put(contentType: "application/json", body: Array(text.utf8)))
    }

    func patch(_ text: String) async throws {
        _ = try await change(.patch(Array(text.utf8)))
    }

    func json(_ scope: Scope, _ key: String = "p") throws -> String? {
        try reader.get(RecordKey(key), in: scope)?.value.map {
            String(decoding: $0.record.body, as: UTF8.self)
        }
    }
}

/// A fixture with two servers of a site, and a member that can sign arbitrary records.
struct MergeSite {
    let mesh: TestMesh
    let one: Store
    let other: Store
    let attacker: PeerWriter

    init(_ kind: StoreKind = .sqlite) async throws {
        mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        one = try kind.open(mesh, mesh.identity("one"))
        other = try kind.open(mesh, mesh.identity("other"))
        var attacker = PeerWriter(mesh.identity("liar"))
        attacker.policies = namespaces
        self.attacker = attacker
        for store in [one, other] {
            #expect(try await store.reconcile(with: centre) != nil)
            try store.reader.certificates.add(attacker.identity.certificate)
        }
    }

    func sync() async throws {
        #expect(try await one.reconcile(with: other) != nil)
        for scope in [stock, cards] { #expect(try one.root(of: scope) == other.root(of: scope)) }
    }

    /// A record for the counter "a", whose body is an encoded cell.
    func record(_ cell: [UInt8], kind: Record.Kind = .put, seen: [Dot] = []) throws -> Record {
        Record(
            kind: kind, stamp: HybridTime(1), key: try RecordKey("a"), context: Context(seen),
            contentType: "", body: cell)
    }

    /// Encodes a cell, which is one server's contribution to a counter, for `attacker` to sign.
    func cell(_ total: Int64, _ recent: [Increment] = [], generation: WriterGeneration? = nil)
        -> [UInt8]
    {
        var entry = CounterCell.Entry(generation: generation ?? attacker.author.generation)
        (entry.count, entry.total, entry.recent) = (UInt64(max(1, recent.count)), total, recent)
        return CounterCell([entry]).encoded
    }
}
