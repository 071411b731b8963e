// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Each `admission-*` vector is a message of commits from a peer. It is fed to a fresh store that
/// knows only the `*-given-*` certificates, policies and revocations. The expected outcome is:
///
/// - `ok` or `refused REASON`;
/// - `gap`, if earlier commits of the log are missing;
/// - `waits policy` or `waits revocation`, if the message depends on an unknown document;
/// - `waits place`, if it refers to a record that has not arrived.
@Suite struct `The test vectors for validating commits` {
    @Test func `have the expected outcome, and store records only if accepted`() async throws {
        let (all, mesh) = (try Vector.all(), try TestMesh())
        let vectors = all.filter { $0.format == "admission" }
        for vector in vectors {
            let store = try await server(mesh, given: all.filter { $0.name.contains("-given-") })
            defer { store.close() }
            let before = store.reader.lastPosition
            let outcome = try await store.receive(CommitsMessage(decoding: vector.bytes))
            #expect(Self.describe(outcome) == vector.expect, "\(vector.name)")
            #expect(
                (store.reader.lastPosition > before) == (vector.expect == "ok"), "\(vector.name)")
        }
        for refusal in Refusal.allCases where refusal != .unavailable && refusal != .malformed {
            #expect(vectors.contains { $0.expect == "refused \(refusal.rawValue)" }, "\(refusal)")
        }
    }

    /// Creates the store under test, which belongs to a central server named "judge".
    private func server(_ mesh: TestMesh, given: [Vector]) async throws -> Store {
        let store = try mesh.dictionaryStore(
            mesh.identity("judge", site: "hq", central: true, key: TestMesh.key(7, 7)))
        for vector in given {
            switch vector.format {
            case "certificate":
                try store.reader.certificates.add(
                    Certificate(decoding: vector.bytes, root: mesh.root))
            case "revocation":
                store.writer.revocations.add(
                    try Revocation(decoding: vector.bytes, root: mesh.root)
                ) {
                    _ in
                }
            default:
                let name = try PolicyDocument(decoding: vector.bytes, root: mesh.root).namespace
                let write = Write(.put, try NamespacePolicy.key(of: name), body: vector.bytes)
                _ = try await store.writer.write(
                    WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
            }
        }
        store.writer.waitUntilIdle()
        return store
    }

    private static func describe(_ outcome: IngestOutcome) -> String {
        if let refusal = outcome.refusal { return "refused \(refusal.rawValue)" }
        return switch outcome.waitsFor {
        case .policy: "waits policy"
        case .record: "waits place"
        case .revocation: "waits revocation"
        case nil: outcome.hasGap ? "gap" : "ok"
        }
    }
}

/// Generates one message for each validation rule in the format articles. The expected outcomes
/// come from the articles and are not computed by the code under test.
struct AdmissionVectors {
    private static let policies: [String: NamespacePolicy] = [
        "menu": .menu, "orders": .orders, "prices": .prices,
        "cards": NamespacePolicy(audience: .site, writers: .site, merge: .fields),
        "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
    ]

    private let mesh: TestMesh
    /// An edge server named "till" at site s1, which writes most of the messages.
    private var edge: PeerWriter
    private let centre: PeerWriter
    private let prices = Scope("prices@site/s1")!

    init() throws {
        mesh = try TestMesh()
        edge = PeerWriter(mesh.identity("till"))
        edge.policies = Self.policies
        centre = PeerWriter(mesh.identity("centre", site: "hq", central: true))
    }

    func write() throws {
        let stolen = PeerWriter(mesh.identity("stolen"))
        for certificate in [edge, centre, stolen].map(\.identity.certificate) {
            try writeGiven("certificate", certificate.ticket.node, certificate.encoded)
        }
        for (name, policy) in Self.policies {
            try writeGiven("policy-document", name, mesh.define(name, policy).body)
        }
        let revocation = Revocation(
            of: stolen.author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        try writeGiven("revocation", "stolen", revocation.encoded)
        try add("revoked", "refused revoked", stolen.message(prices, [record()]))
        try writeCommits()
        try writeRecords()
        try writeMerges()
        try writeDocuments()
    }

    /// Writes a document for the store to preload.
    private func writeGiven(_ format: String, _ name: String, _ bytes: [UInt8]) throws {
        try `The vectors`().writeValid(
            format, named: "given-\(name)", bytes, "Preloaded for the admission-* vectors.")
    }

    private func add(_ name: String, _ expect: String, _ message: CommitsMessage) throws {
        try Vector(
            name: "admission-\(name).txt", format: "admission", expect: expect,
            bytes: message.encoded
        ).write("Commits of \(message.scope), for a central server that knows only *-given-*.")
    }

    private func record(
        _ kind: Record.Kind = .put, key: String = "tea", part: [UInt8] = [], seen: [Dot] = [],
        body: some Sequence<UInt8> = [UInt8](), extensions: Extensions = .none
    ) throws -> Record {
        Record(
            kind: kind, stamp: HybridTime(1), key: try RecordKey(key), part: part,
            context: Context(seen), contentType: "", body: Array(body), extensions: extensions)
    }

    private func writeCommits() throws {
        let (records, unknownPeer) = ([try record()], PeerWriter(mesh.identity("stranger")))
        try add("ok", "ok", edge.message(prices, records))
        try add("author-unknown", "refused author_unknown", unknownPeer.message(prices, records))
        try add("gap", "gap", edge.message(prices, records, first: 2))
        // Single commits that do not extend the log (a "fill") cannot lie past its end.
        try add("fill-past-end", "gap", edge.fill([edge.commit(prices, records, first: 2)]))
        var other = edge
        other.policies["prices"] = .orders
        try add("policy-unknown", "waits policy", other.message(prices, records))
        try add("audience", "refused wrong_audience", centre.message(Scope("prices@all")!, records))
        try add("writers", "refused not_granted", edge.message(Scope("menu@all")!, records))
        try add(
            "other-site", "refused not_granted", edge.message(Scope("prices@site/s2")!, records))
        try add(
            "signature", "refused bad_signature", edge.message(prices, records, key: mesh.enrol))
        // Swap the record under a valid signature, so that it no longer matches the signed hash.
        let good = edge.commit(prices, records)
        let forged = Commit(
            header: good.header, signature: good.signature, proof: good.proof,
            records: [try record(key: "soup").encoded])
        try add("proof", "refused bad_signature", edge.run([forged]))
        let unknown = [LineageEntry(generation: WriterGeneration(9), through: 1)]
        try add("inherits-unknown", "waits place", edge.message(prices, records, inherits: unknown))
    }

    private func writeRecords() throws {
        for (name, expect, record) in try [
            ("newer", "refused newer", record(extensions: Extensions([.init(tag: 99, bytes: [])]))),
            ("context-own", "refused bad_context", record(seen: [edge.dot(1)])),
            ("context-unknown", "waits place", record(seen: [centre.dot(1)])),
            ("stamp-1970", "ok", edge.record("tea", stamp: 0)),
            // A timestamp has the milliseconds since 1970 above its low 16 bits.
            ("stamp-2100", "ok", edge.record("tea", stamp: 4_102_444_800_000 << 16)),
        ] {
            try add(name, expect, edge.message(prices, [record]))
        }
    }

    /// Writes records that do or do not suit their namespace's merge kind. A `part` is a field name
    /// (97 is "a"), and `seen` lists the records that a write supersedes. A cell is one server's
    /// contribution to a counter; the cell in `counter-life` has the wrong writer generation.
    private func writeMerges() throws {
        func cell(_ generation: WriterGeneration) -> [UInt8] {
            var entry = CounterCell.Entry(generation: generation)
            (entry.count, entry.total) = (1, 5)
            return CounterCell([entry]).encoded
        }
        let (validCell, seen) = (cell(edge.author.generation), [centre.dot(1)])
        let deep = String(repeating: "[", count: 200) + String(repeating: "]", count: 200)
        let cases: [(String, String, Record)] = try [
            ("register-part", "prices", record(part: [97])),
            ("log-ok", "orders", record()),
            ("log-part", "orders", record(part: [97])),
            ("log-delete", "orders", record(.delete)),
            ("log-context", "orders", record(seen: seen)),
            ("counter-ok", "stock", record(body: validCell)),
            ("counter-delete", "stock", record(.delete)),
            ("counter-part", "stock", record(part: [97], body: validCell)),
            ("counter-context", "stock", record(seen: seen, body: validCell)),
            ("counter-life", "stock", record(body: cell(WriterGeneration(9)))),
            ("fields-ok", "cards", record(part: [97], body: "1".utf8)),
            ("fields-body", "cards", record(body: "1".utf8)),
            ("fields-name", "cards", record(part: [0xff], body: "1".utf8)),
            ("fields-json", "cards", record(part: [97], body: "{".utf8)),
            ("fields-deep", "cards", record(part: [97], body: deep.utf8)),
        ]
        for (name, namespace, record) in cases {
            let message = edge.message(Scope(namespace: namespace, audience: .site("s1")), [record])
            try add(name, name.hasSuffix("-ok") ? "ok" : "refused wrong_merge", message)
        }
    }

    private func writeDocuments() throws {
        let good = try mesh.define("club", .menu).body
        let foreign = PolicyDocument(
            of: "club", .menu, created: 1, key: mesh.revoke, mesh: mesh.root.meshID)
        for (name, key, body) in [
            ("ok", "club", good), ("malformed", "club", good + [0]),
            ("key", "club", foreign.encoded), ("name", "other", good),
        ] {
            let records = [try record(key: "namespaces/\(key)", body: body)]
            try add(
                "policy-\(name)", name == "ok" ? "ok" : "refused bad_policy",
                centre.message(NamespacePolicy.scope, records))
        }
        // Each of these system scopes accepts only its own kind of document, not a plain record.
        let inventoryScope = Inventory.scope(of: prices)
        for (name, scope) in [
            "release": Scope("_content@all")!, "revocation": Revocation.scope,
            "inventory": inventoryScope,
            "purge_list": PurgeList.scope(for: prices), "erasure": Erasure.scope(for: prices),
        ] {
            try add(name, "refused bad_\(name)", centre.message(scope, [record()]))
        }
        // An inventory lists a revoked server's valid commits. No known revocation refers to this
        // one, so the store waits for one that does.
        let inventory = try record(key: "\(Inventory.key(of: Inventory.name(of: [1])))", body: [1])
        try add(
            "inventory-unnamed", "waits revocation", centre.message(inventoryScope, [inventory]))
    }
}
