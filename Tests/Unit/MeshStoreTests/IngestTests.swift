// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
internal import Synchronization
import Testing

private let orders = Scope("orders@site/s1")!
private let prices = Scope("prices@site/s1")!
private let policies: [String: NamespacePolicy] = [
    "menu": .menu, "orders": .orders, "prices": .prices,
]

/// A store must accept only authentic, authorised commits, and converge in any order of arrival.
///
/// An author numbers its records in a *log*, whose *frontier* is the last sequence number received.
/// In a *fork*, an author signs two commits for one sequence number, and the lower hash wins.
///
/// `PeerWriter` signs arbitrary commits: `first` is a commit's first sequence number, and
/// `previous` is the preceding commit's hash. Its `message` and `run` extend a log. Its `fill`
/// builds a *backfill*, which supplies commits without advancing the frontier.
///
/// `reconcile` syncs two stores, and returns nil if they fail to converge. Stores with an equal
/// `root` hash hold the same records.
@Suite struct `Ingesting a peer's commits` {
    /// A site's store, and a writer of the same site whose certificate it knows.
    private func makeFixture() async throws -> (TestMesh, Store, PeerWriter) {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(policies)
        let store = try mesh.store(mesh.identity("receiver"))
        #expect(try await store.reconcile(with: centre) != nil)
        let writer = PeerWriter(mesh.identity("writer"))
        try store.reader.certificates.add(writer.identity.certificate)
        return (mesh, store, writer)
    }

    private func ingest(_ store: Store, _ message: CommitsMessage) async throws -> IngestOutcome {
        try #require(
            try await store.writer.ingest([try CommitsMessage(decoding: message.encoded)]).first)
    }

    @Test func `stores an authorised commit, and ignores its duplicate`()
        async throws
    {
        let (_, store, writer) = try await makeFixture()
        let message = writer.message(orders, [try writer.record("a"), try writer.record("b")])
        #expect(try await ingest(store, message).stored == 2)
        let root = try store.root(of: orders)
        #expect(try await ingest(store, message).isDuplicate)
        #expect(try store.root(of: orders) == root)
    }

    @Test func `refuses a signature by another key`() async throws {
        let (_, store, writer) = try await makeFixture()
        let message = writer.message(orders, [try writer.record("a")], key: TestMesh.key(99, 9))
        #expect(try await ingest(store, message).refusal == .badSignature)
        #expect(try store.reader.liveCount(in: orders) == 0)
    }

    @Test func `refuses a commit that was signed for another mesh`() async throws {
        let (_, store, writer) = try await makeFixture()
        let message = writer.message(orders, [try writer.record("a")], mesh: TestMesh.bytes(8, 8))
        #expect(try await ingest(store, message).refusal == .badSignature)
    }

    @Test func `stores nothing if any byte is changed`() async throws {
        let (_, store, writer) = try await makeFixture()
        let bytes = writer.message(orders, [try writer.record("a"), try writer.record("b")]).encoded
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 0x10
            guard let message = try? CommitsMessage(decoding: changed) else { continue }
            let outcome = try #require(try await store.writer.ingest([message]).first)
            let isRefusedOrIgnored = outcome.refusal != nil || outcome.stored == 0
            // A changed sequence number can also make the message appear to follow a gap.
            #expect(isRefusedOrIgnored || outcome.hasGap, "byte \(index)")
            #expect(try store.text(orders, "a") == nil || outcome.hasGap, "byte \(index)")
        }
    }

    @Test func `refuses a commit outside the author's grant`() async throws {
        let (mesh, store, _) = try await makeFixture()
        let outsider = PeerWriter(mesh.identity("stranger", site: "s10"))
        try store.reader.certificates.add(outsider.identity.certificate)
        let message = outsider.message(orders, [try outsider.record("a")])
        #expect(try await ingest(store, message).refusal == .notGranted)
    }

    @Test func `requires the author's certificate and the namespace's policy`() async throws {
        let (mesh, store, writer) = try await makeFixture()
        let unknown = PeerWriter(mesh.identity("unknown"))
        #expect(
            try await ingest(store, unknown.message(orders, [try unknown.record("a")])).refusal
                == .authorUnknown)
        let nowhere = Scope("nowhere@site/s1")!
        let early = try await ingest(store, writer.message(nowhere, [try writer.record("a")]))
        #expect(early.waitsFor == .policy(.builtIn, namespace: "nowhere"))
    }

    @Test func `refuses a scope that this server does not replicate`() async throws {
        let (_, store, writer) = try await makeFixture()
        let elsewhere = Scope("orders@site/s2")!
        #expect(
            try await ingest(store, writer.message(elsewhere, [try writer.record("a")])).refusal
                == .wrongAudience)
    }

    @Test func `does not store a commit that follows a gap in its log`() async throws {
        let (_, store, writer) = try await makeFixture()
        let first = writer.message(orders, [try writer.record("a")])
        let third = writer.message(orders, [try writer.record("c")], first: 3)
        let outcome = try await ingest(store, third)
        #expect(outcome.hasGap)
        #expect(outcome.stored == 0)
        #expect(try store.reader.liveCount(in: orders) == 0)
        #expect(try store.reader.readDigests { try $0.logs(of: orders) }.isEmpty)
        let second = writer.message(
            orders, [try writer.record("b")], first: 2,
            previous: first.commits[0].header.id(in: store.reader.identity.root.meshID))
        for message in [first, second, third] { _ = try await ingest(store, message) }
        #expect(try store.reader.readDigests { try $0.logs(of: orders) }.first?.frontier == 3)
        #expect(try store.reader.liveCount(in: orders) == 3)
    }

    @Test
    func `detects a fork, and picks the same winner in either order`()
        async throws
    {
        var roots: Set<Digest> = []
        for order in 0..<2 {
            let (_, store, writer) = try await makeFixture()
            let one = writer.message(prices, [try writer.record("a", "one")])
            let two = writer.message(prices, [try writer.record("a", "two")])
            for message in order == 0 ? [one, two] : [two, one] {
                _ = try await ingest(store, message)
                _ = try await ingest(store, writer.fill(message.commits))
            }
            #expect(try store.reader.logs.forkedAuthors() == [writer.author])
            #expect(store.reader.statistics.counts.forks > 0)
            #expect(try store.reader.liveCount(in: prices) == 1)
            roots.insert(try store.root(of: prices))
        }
        #expect(roots.count == 1)
    }

    @Test(arguments: [["x", "y"], ["p", "q"]])
    func `converges on a fork whose commits differ in length`(names: [String])
        async throws
    {
        // After a common first commit, one branch has 2 records and the other has 5.
        let mesh = try TestMesh()
        let centre = try await mesh.centre(policies)
        let (one, two) = (
            try mesh.store(mesh.identity("one")), try mesh.store(mesh.identity("two"))
        )
        let writer = PeerWriter(mesh.identity("writer"))
        for store in [one, two] {
            #expect(try await store.reconcile(with: centre) != nil)
            try store.reader.certificates.add(writer.identity.certificate)
            _ = try await ingest(store, writer.message(prices, [try writer.record("start")]))
        }
        let short = writer.message(prices, try names.map { try writer.record($0) }, first: 2)
        let long = writer.message(prices, try (1...5).map { try writer.record("l\($0)") }, first: 2)
        _ = try await ingest(one, short)
        _ = try await ingest(two, long)
        // Sync repeatedly, because the stores must first detect the fork and then repair it.
        for _ in 0..<4 { _ = try await one.reconcile(with: two) }
        #expect(try one.root(of: prices) == two.root(of: prices))
        // The common record remains, with the 2 or 5 records of whichever branch has won.
        #expect([3, 6].contains(try one.reader.liveCount(in: prices)))
        #expect(try one.reader.logs.forkedAuthors() == [writer.author])
        // A new server reaches the same state.
        let third = try mesh.store(mesh.identity("third"))
        #expect(try await third.reconcile(with: centre) != nil)
        try third.reader.certificates.add(writer.identity.certificate)
        #expect(try await third.reconcile(with: two) != nil)
        #expect(try third.root(of: prices) == one.root(of: prices))
    }

    @Test func `replicates a record that depends on the losing branch of a fork`() async throws {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(policies)
        let (writer, dependentWriter) = (
            PeerWriter(mesh.identity("writer")), PeerWriter(mesh.identity("reader"))
        )
        func server(_ name: String) async throws -> Store {
            let store = try mesh.store(mesh.identity(name))
            #expect(try await store.reconcile(with: centre) != nil)
            for peer in [writer, dependentWriter] {
                try store.reader.certificates.add(peer.identity.certificate)
            }
            return store
        }
        let one = try await server("one")
        // Pick a short commit with a lower hash, so that it wins the fork.
        let long = writer.message(prices, try (1...5).map { try writer.record("l\($0)") })
        let candidates = try (0..<64).map { writer.message(prices, [try writer.record("s\($0)")]) }
        let commitHash = { (message: CommitsMessage) in
            message.commits[0].header.id(in: mesh.root.meshID)
        }
        let short = try #require(candidates.first { commitHash($0) < commitHash(long) })
        _ = try await ingest(one, long)
        _ = try await ingest(
            one,
            dependentWriter.message(
                prices, [try dependentWriter.record("r", "seen", seen: [writer.dot(5)])]))
        _ = try await ingest(one, writer.fill(short.commits))
        #expect(
            // Each log now has one record, so record 5, on which "r" depends, is gone.
            try one.reader.readDigests { try $0.logs(of: prices) }.map(\.frontier).sorted() == [
                1, 1,
            ])
        let late = try await server("late")
        for _ in 0..<3 { _ = try await late.reconcile(with: one) }
        #expect(try late.text(prices, "r") == "seen")
        #expect(try late.root(of: prices) == one.root(of: prices))
        #expect(try late.reader.logs.forkedAuthors() == [writer.author])
    }

    @Test(.enabled(if: runsSlowTests))
    func `can still replicate its records after one transaction ingests both sides of a fork`()
        async throws
    {
        // The seed varies the first commit's hash, so that either branch gets a chance to win.
        for seed in 0..<4 {
            let (mesh, store, writer) = try await makeFixture()
            let first = writer.message(
                prices, [try writer.record("a\(seed)"), try writer.record("b")])
            let next = writer.message(prices, [try writer.record("a\(seed)")], first: 3)
            let rival = writer.message(prices, [try writer.record("c"), try writer.record("d")])
            let fill = writer.fill(rival.commits)
            _ = try await store.writer.ingest([first, next, fill])
            // A peer can verify and accept everything that remains.
            let other = try mesh.store(mesh.identity("other\(seed)"))
            try other.reader.certificates.add(writer.identity.certificate)
            #expect(try await other.reconcile(with: store) != nil)
            #expect(try other.root(of: prices) == store.root(of: prices))
        }
    }

    @Test func `reports a broken hash chain as a fork`() async throws {
        let (_, store, writer) = try await makeFixture()
        _ = try await ingest(store, writer.message(prices, [try writer.record("a")]))
        let next = writer.message(
            prices, [try writer.record("b")], first: 2, previous: TestMesh.bytes(4, 4))
        #expect(try await ingest(store, next).isFork)
    }

    @Test func `keeps both values if a backfilled commit breaks the hash chain`() async throws {
        let (_, store, writer) = try await makeFixture()
        let mesh = store.reader.identity.root.meshID
        let start = writer.commit(prices, [try writer.record("x")])
        let startHash = start.header.id(in: mesh)
        // The second commit of this branch is not sent, as if it were fully superseded.
        let gone = writer.commit(prices, [try writer.record("y")], first: 2, previous: startHash)
        let third = writer.commit(
            prices, [try writer.record("a", "two")], first: 3, previous: gone.header.id(in: mesh))
        _ = try await ingest(store, writer.run([start, third], after: 0))
        #expect(try store.reader.logs.forkedAuthors().isEmpty)
        let rival = writer.commit(
            prices, [try writer.record("a", "one")], first: 2, previous: startHash)
        #expect(try await ingest(store, writer.fill([rival])).isFork)
        #expect(try store.reader.logs.forkedAuthors() == [writer.author])
        #expect(try Set(store.values(prices, "a")) == ["one", "two"])
    }

    @Test func `accepts a far-future timestamp, which a later write still supersedes`()
        async throws
    {
        let (_, store, writer) = try await makeFixture()
        let future = try writer.record("a", "future", stamp: UInt64.max)
        _ = try await ingest(store, writer.message(prices, [future]))
        #expect(try store.text(prices, "a") == "future")
        try await store.put(prices, "a", "now")
        #expect(try store.text(prices, "a") == "now")
    }

    @Test func `ignores a superseded version that arrives late`() async throws {
        let (_, store, writer) = try await makeFixture()
        let other = try await store.put(prices, "x", "1")
        #expect(other.isNew)
        let old = writer.message(prices, [try writer.record("a", "old")])
        let new = writer.message(
            prices, [try writer.record("a", "new")], first: 2,
            previous: old.commits[0].header.id(in: store.reader.identity.root.meshID))
        // The log first arrives without the older record, which is then backfilled.
        let first = try #require(old.commits.first)
        let headerOnly = Commit(
            header: first.header, signature: first.signature,
            proof: CommitProof(noneOf: first.header), records: [])
        let run = CommitsMessage(
            scope: prices, author: old.author, after: 0, through: 2,
            commits: [headerOnly] + new.commits
        )
        #expect(try await ingest(store, run).stored == 1)
        let late = try await ingest(store, writer.fill(old.commits))
        #expect(late.refusal == nil)
        #expect(late.stored == 0)
        #expect(try store.text(prices, "a") == "new")
    }

    @Test func `stores a tombstone for an unknown key`() async throws {
        let (_, store, writer) = try await makeFixture()
        let gone = Record(
            kind: .delete, stamp: HybridTime(1), key: try RecordKey("ghost"), context: .empty,
            contentType: "", body: [])
        #expect(try await ingest(store, writer.message(prices, [gone])).stored == 1)
        #expect(try store.text(prices, "ghost") == nil)
        #expect(try store.reader.liveCount(in: prices) == 1)
    }

    @Test func `refuses a frontier beyond what the author signed`() throws {
        let mesh = try TestMesh()
        let writer = PeerWriter(mesh.identity("w"))
        let honest = writer.message(orders, [try writer.record("a")])
        let forged = CommitsMessage(
            scope: orders, author: writer.author, after: 0, through: 1 << 60,
            commits: honest.commits)
        #expect(throws: WireError.invalid("end of the run")) {
            try CommitsMessage(decoding: forged.encoded)
        }
    }

    /// A store that receives an unknown commit of its own log has lost data, and could reuse a
    /// sequence number. It avoids that by starting a new *writer generation*, which has new logs.
    @Test func `starts a new writer generation on receiving its own lost commits`() async throws {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(policies)
        let identity = mesh.identity("site")
        let store = try mesh.store(identity)
        #expect(try await store.reconcile(with: centre) != nil)
        try await store.put(prices, "a", "1")
        let before = store.reader.author
        let writer = PeerWriter(identity, generation: before.generation.value)
        let lost = writer.message(prices, [try writer.record("b", "lost")], first: 2)
        #expect(try await ingest(store, lost).stored == 1)
        #expect(store.reader.author.generation != before.generation)
        #expect(try store.text(prices, "b") == "lost")
    }
}
