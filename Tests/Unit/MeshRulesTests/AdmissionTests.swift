// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!
private let namespaces: [String: NamespacePolicy] = ["orders": .orders, "prices": .prices]

/// Sends a store crafted commits from a member with a valid key, which only content checks can
/// stop. A dot is a record's author and sequence number. A context (`seen`) lists the dots it
/// supersedes.
///
/// `PeerWriter` signs commits as another server would, and its `run` puts several in one message.
/// In the outcome of `receive`, `frontier` is the sequence number up to which the log is stored,
/// and `waitsFor` is what must arrive before the store accepts more.
@Suite struct `A malicious member` {
    private let mesh: TestMesh
    private let store: Store
    private let attacker: PeerWriter

    init() async throws {
        mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        store = try mesh.store(mesh.identity("s"))
        #expect(try await store.reconcile(with: centre) != nil)
        attacker = PeerWriter(mesh.identity("liar"))
        try store.reader.certificates.add(attacker.identity.certificate)
    }

    @Test func `cannot harm a key with a context of invented dots`() async throws {
        try await store.put(prices, "k", "honest")
        let invented = (0..<200).map {
            Dot(
                author: Author(
                    node: TestMesh.bytes(UInt8($0), 7), generation: WriterGeneration(1 << 40)),
                sequence: 5)
        }
        let forged = attacker.message(prices, [try attacker.record("k", "poison", seen: invented)])
        let outcome = try await store.receive(forged)
        #expect(outcome.stored == 0 && outcome.refusal == nil)
        guard case .record(let log, 5)? = outcome.waitsFor else {
            Issue.record("it waits for \(String(describing: outcome.waitsFor))")
            return
        }
        #expect(log.scope == prices)
        #expect(try store.values(prices, "k") == ["honest"])
        try await store.put(prices, "k", "goes on")
        try await store.delete(prices, "k")
        #expect(try store.values(prices, "k").isEmpty)
    }

    @Test func `cannot block writes by claiming to have seen the highest sequence number`()
        async throws
    {
        try await store.put(prices, "k", "honest")
        let far = Dot(author: store.reader.author, sequence: Dot.sequenceMax)
        let forged = attacker.message(prices, [try attacker.record("k", "poison", seen: [far])])
        #expect(try await store.receive(forged).waitsFor != nil)
        try await store.put(prices, "k", "again")
        #expect(try store.values(prices, "k") == ["again"])
    }

    @Test func `has its log accepted up to an unknown dot, and further once that arrives`()
        async throws
    {
        let writer = PeerWriter(mesh.identity("writer"))
        try store.reader.certificates.add(writer.identity.certificate)
        let first = attacker.commit(prices, [try attacker.record("a")])
        let second = attacker.commit(
            prices, [try attacker.record("b", seen: [writer.dot(1)])], first: 2,
            previous: first.header.id(in: mesh.root.meshID))
        let run = attacker.run([first, second])
        let early = try await store.receive(run)
        #expect(early.frontier == 1 && early.stored == 1)
        #expect(
            early.waitsFor == .record(LogName(scope: prices, author: writer.author), sequence: 1))
        _ = try await store.receive(writer.message(prices, [try writer.record("w")]))
        #expect(try await store.receive(run).frontier == 2)
    }

    @Test func `causes no deadlock with two logs that depend on each other`() async throws {
        let writer = PeerWriter(mesh.identity("writer"))
        try store.reader.certificates.add(writer.identity.certificate)
        // Superseded records are not sent, so neither log has a commit that could come first.
        let attackerMessage = attacker.message(
            prices, [try attacker.record("a", seen: [writer.dot(2)])])
        let writerMessage = writer.message(
            prices, [try writer.record("b"), try writer.record("c", seen: [attacker.dot(1)])])
        // The store keeps the signed header of the waiting commit. That header proves that the
        // attacker's dot exists, so the writer's commit can be stored.
        #expect(try await store.receive(attackerMessage).waitsFor != nil)
        #expect(try await store.receive(writerMessage).stored == 2)
        #expect(try await store.receive(attackerMessage).stored == 1)
    }

    @Test func `is refused for a future dot, a tombstone in a log or a critical extension`()
        async throws
    {
        let future = try attacker.record("a", seen: [attacker.dot(1)])
        #expect(try await store.receive(attacker.message(prices, [future])).refusal == .badContext)
        let other = PeerWriter(mesh.identity("other"))
        try store.reader.certificates.add(other.identity.certificate)
        let gone = try other.record("o", kind: .delete)
        #expect(try await store.receive(other.message(orders, [gone])).refusal == .wrongMerge)
        // An unknown extension with a tag below 128 is critical: the record is refused as coming
        // from a newer release. An unknown extension with a higher tag is skipped.
        let newer = Record(
            kind: .put, stamp: HybridTime(1), key: try RecordKey("n"), context: .empty,
            contentType: "", body: [], extensions: Extensions([.init(tag: 1, bytes: [1])]))
        #expect(try await store.receive(other.message(prices, [newer])).refusal == .newer)
        let skippable = Record(
            kind: .put, stamp: HybridTime(1), key: try RecordKey("n"), context: .empty,
            contentType: "", body: [], extensions: Extensions([.init(tag: 200, bytes: [1])]))
        #expect(try await store.receive(other.message(prices, [skippable])).stored == 1)
        let refusals: [Refusal] = [.badContext, .wrongMerge, .newer, .notGranted]
        for refusal in refusals { #expect(refusal.blocksLog) }
    }

    /// A node starts a new log with each writer generation. The first commit can *inherit* an
    /// earlier log, which declares that the node had seen that log up to a sequence number.
    @Test func `has its commit deferred if it inherits an unknown generation`() async throws {
        let forged = attacker.message(
            prices, [try attacker.record("a")],
            inherits: [LineageEntry(generation: WriterGeneration(9), through: 80)])
        #expect(try await store.receive(forged).waitsFor != nil)
        #expect(try store.reader.liveCount(in: prices) == 0)
    }

    @Test func `cannot crash a server by jumping to the highest sequence numbers`() async throws {
        let begin = attacker.commit(prices, [try attacker.record("w")])
        let jump = attacker.commit(
            prices, [try attacker.record("x")], first: Dot.sequenceMax - 1)
        #expect(
            try await store.receive(attacker.run([begin, jump])).frontier == Dot.sequenceMax - 1)
        try await store.put(prices, "x", "honest")
        let next = attacker.message(prices, [try attacker.record("y")], first: 2)
        #expect(try await store.receive(next).isDuplicate)
        let other = try mesh.store(mesh.identity("o"))
        #expect(try await other.reconcile(with: store) != nil)
        #expect(try other.root(of: prices) == store.root(of: prices))
        #expect(try other.values(prices, "x") == ["honest"])
    }
}

@Suite struct `A key with many writers` {
    @Test(.enabled(if: runsSlowTests))
    func `can be overwritten and deleted after 150 writers on each side of a partition`()
        async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        let (one, two) = (try mesh.store(mesh.identity("a")), try mesh.store(mesh.identity("b")))
        for (side, store) in [one, two].enumerated() {
            #expect(try await store.reconcile(with: centre) != nil)
            for number in 0..<150 {
                let writer = PeerWriter(mesh.identity("w\(side)-\(number)"))
                try store.reader.certificates.add(writer.identity.certificate)
                let seen = try store.reader.get(RecordKey("k"), in: prices)?.versions ?? []
                let dots = seen.flatMap { $0.record.context.dots + [$0.dot] }
                let record = try writer.record("k", "\(side) \(number)", seen: dots)
                #expect(try await store.receive(writer.message(prices, [record])).stored == 1)
            }
        }
        #expect(try await one.reconcile(with: two) != nil)
        #expect(try one.values(prices, "k").count == 2)
        try await one.put(prices, "k", "settled")
        #expect(
            try one.reader.get(RecordKey("k"), in: prices)?.versions.first?.record.context.dots
                .count
                == 300)
        try await one.delete(prices, "k")
        #expect(try await two.reconcile(with: one) != nil)
        #expect(try two.values(prices, "k").isEmpty)
    }

    @Test func `can be overwritten when its versions exceed the size of a context`() async throws {
        let live = (0...Context.entriesMax).map { number in
            Version(
                dot: Dot(
                    author: Author(
                        node: TestMesh.bytes(1, 1), generation: WriterGeneration(UInt64(number))),
                    sequence: 1),
                context: .empty, stamp: HybridTime(1), merge: .register)
        }
        let dot = Dot(
            author: Author(node: TestMesh.bytes(2, 2), generation: WriterGeneration(1)), sequence: 1
        )
        let write = Version(
            dot: dot, context: .empty, stamp: HybridTime(2), merge: .register)
        // All but one are replaced; the next write replaces that one.
        let named = Merge.context(of: write, after: live, generations: ScopeGenerations()).dots
        #expect(named.count == Context.entriesMax && Set(live.map(\.dot)).isSuperset(of: named))
        // If a version's dot and its context do not both fit, the new context must keep the dot.
        let withFullContext = Version(
            dot: live[0].dot, context: Context(live.dropFirst().map(\.dot)), stamp: HybridTime(1),
            merge: .register)
        let context = Merge.context(
            of: write, after: [withFullContext], generations: ScopeGenerations())
        #expect(
            context.dots.count == Context.entriesMax && context.dots.contains(withFullContext.dot))
    }
}

@Suite struct `A namespace with several policies` {
    private let mesh: TestMesh

    init() throws { mesh = try TestMesh() }

    private func create(
        _ name: String, _ policy: NamespacePolicy, at store: Store, created: UInt64 = 1
    ) async throws {
        let write = try mesh.define(name, policy, created: created)
        _ = try await store.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
    }

    @Test func `replicates the records written under either, and lists both`() async throws {
        let (one, two) = (
            try mesh.store(mesh.identity("one", site: "hq", central: true)),
            try mesh.store(
                mesh.identity("two", site: "hq", central: true), clock: { 1_700_000_009_000 })
        )
        let scope = Scope("orders@all")!
        let log = NamespacePolicy(audience: .all, writers: .any, merge: .log)
        let register = NamespacePolicy(audience: .all, writers: .any, merge: .register)
        try await create("orders", log, at: one, created: 9)
        try await create("orders", register, at: two, created: 5)
        try await one.put(scope, "a", "entry")
        try await two.put(scope, "b", "old")
        try await two.put(scope, "b", "new")
        try await two.put(scope, "a", "value")
        #expect(try await one.reconcile(with: two) != nil)
        for store in [one, two] {
            #expect(try store.values(scope, "b") == ["new"])
            #expect(try store.values(scope, "a") == ["entry", "value"])
            #expect(try store.reader.policies.all(of: "orders").map(\.policy) == [log, register])
            #expect(try store.reader.policies.current(of: "orders") == log)
        }
        // New writes are made under the one that was signed last, everywhere.
        await #expect(throws: StoreError.refused(.exists(try RecordKey("b")))) {
            try await two.put(scope, "b", "again")
        }
        try await two.put(scope, "c", "entry")
        #expect(try await one.reconcile(with: two) != nil)
        #expect(try one.values(scope, "c") == ["entry"])
    }

    @Test func `refuses a policy that no operator signed, even from the centre`() async throws {
        let store = try mesh.store(mesh.identity("s"))
        let thief = PeerWriter(mesh.identity("centre", site: "hq", central: true))
        try store.reader.certificates.add(thief.identity.certificate)
        func record(_ body: [UInt8], of namespace: String = "orders") throws -> Record {
            Record(
                kind: .put, stamp: HybridTime(1), key: try NamespacePolicy.key(of: namespace),
                context: .empty, contentType: NamespacePolicy.contentType, body: body)
        }
        func signed(_ key: SigningKey) -> [UInt8] {
            PolicyDocument(
                of: "orders", .orders, created: 1, key: key, mesh: mesh.root.meshID
            ).encoded
        }
        // These policies are unsigned, signed with a server's key, signed with the revocation key,
        // and signed for another namespace. The operator's enrolment key is the right one.
        let wronglySigned = [
            try record(NamespacePolicy.orders.encoded), try record(signed(thief.identity.nodeKey)),
            try record(signed(mesh.revoke)), try record(signed(mesh.enrol), of: "prices"),
        ]
        for one in wronglySigned {
            let outcome = try await store.receive(thief.message(NamespacePolicy.scope, [one]))
            #expect(outcome.refusal == .badPolicy)
        }
        #expect(try store.reader.policies.all().isEmpty)
        let good = try record(signed(mesh.enrol))
        #expect(try await store.receive(thief.message(NamespacePolicy.scope, [good])).stored == 1)
        #expect(try store.reader.policies.current(of: "orders") == .orders)
    }

    @Test func `does not expose a site's records when its audience is widened`() async throws {
        let centre = try mesh.store(mesh.identity("centre", site: "hq", central: true))
        let (till, other) = (
            try mesh.store(mesh.identity("till", site: "s1")),
            try mesh.store(mesh.identity("other", site: "s2"))
        )
        try await create("prices", .prices, at: centre, created: 1)
        #expect(try await till.reconcile(with: centre) != nil)
        try await till.put(prices, "a", "for this site")
        #expect(try await centre.reconcile(with: till) != nil)
        let forAllSites = NamespacePolicy(audience: .all, writers: .any, merge: .register)
        try await create("prices", forAllSites, at: centre, created: 2)
        try await centre.put(Scope("prices@all")!, "b", "for all")
        for store in [till, other] { #expect(try await store.reconcile(with: centre) != nil) }
        #expect(try other.values(Scope("prices@all")!, "b") == ["for all"])
        #expect(
            try other.values(prices, "a").isEmpty && other.reader.scopes().contains(prices) == false
        )
        #expect(try till.values(prices, "a") == ["for this site"])
        #expect(try till.values(Scope("prices@all")!, "a").isEmpty)
    }

    @Test func `defers a commit until its policy arrives`() async throws {
        let centre = try mesh.store(mesh.identity("centre", site: "hq", central: true))
        let store = try mesh.store(mesh.identity("s"))
        try store.reader.certificates.add(centre.reader.identity.certificate)
        try await create("prices", .prices, at: centre)
        let writer = PeerWriter(mesh.identity("w"))
        try store.reader.certificates.add(writer.identity.certificate)
        let message = writer.message(prices, [try writer.record("a")])
        guard case .policy(_, "prices")? = try await store.receive(message).waitsFor else {
            Issue.record("it does not wait for its policy")
            return
        }
        for policy in try centre.allCommits(of: NamespacePolicy.scope) {
            _ = try await store.receive(policy)
        }
        #expect(try await store.receive(message).stored == 1)
    }
}

@Suite struct `A server that was enrolled again` {
    @Test func `still has the records accepted that it wrote under its old certificate`()
        async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        let old = PeerWriter(mesh.identity("till"))
        let new = mesh.identity("till", site: "s2", key: old.identity.nodeKey)
        for certificate in [old.identity.certificate, new.certificate] {
            try centre.reader.certificates.add(certificate)
        }
        #expect(try centre.reader.certificates.all(of: new.certificate.node).count == 2)
        #expect(
            try centre.reader.certificates.latest(of: new.certificate.node)?.ticket.site == "s2")
        #expect(
            try await centre.receive(old.message(prices, [try old.record("a", "paid")])).stored == 1
        )
        let later = try mesh.store(mesh.identity("later", site: "hq", central: true))
        #expect(try await later.reconcile(with: centre) != nil)
        #expect(try later.values(prices, "a") == ["paid"])
        // An author whose only known certificate is for another site may not write this scope.
        let siteServer = try mesh.store(mesh.identity("strict"))
        #expect(try await siteServer.reconcile(with: centre) != nil)
        let other = PeerWriter(mesh.identity("moved", site: "s2"))
        try siteServer.reader.certificates.add(other.identity.certificate)
        #expect(
            try await siteServer.receive(other.message(prices, [try other.record("b")])).refusal
                == .notGranted)
    }
}
