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

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!
private let policies: [String: NamespacePolicy] = ["orders": .orders, "prices": .prices]

/// Revoking a stolen server (the thief) cuts off each of its logs at a sequence number. Every store
/// must remove the later records and restore what they overwrote, whenever the revocation arrives.
///
/// A log without a cutoff is void, so `cutoffs: []` removes everything that the server wrote.
/// `reconcile` syncs two stores, and returns nil if they fail to converge.
@Suite struct `A revocation in the store` {
    private let mesh: TestMesh
    private let centre: Store

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(policies)
    }

    /// Opens a site server's store, and fetches the namespace policies from the central server.
    private func syncedStore(_ name: String) async throws -> Store {
        let store = try mesh.store(mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    /// A revocation that cuts off a node's logs at the ends that `witness` knows now.
    private func revocation(
        of store: Store, asKnownTo witness: Store, reason: String = "stolen"
    ) throws -> Revocation {
        let node = store.reader.identity.certificate.node
        return Revocation(
            of: node, created: 1_700_000_000_000, reason: reason,
            cutoffs: try witness.writer.revocations.planCutoffs(of: node, before: nil).map(
                \.cutoff),
            key: mesh.revoke,
            mesh: mesh.root.meshID)
    }

    /// Stores a revocation, and returns whether it was new to the store.
    @discardableResult
    private func revoke(_ revocation: Revocation, at store: Store) async throws -> Bool {
        try await withCheckedThrowingContinuation { continuation in
            store.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }

    @Test func `is refused with a wrong signature or under a wrong record key`() async throws {
        let site = try await syncedStore("a")
        let node: NodeID = TestMesh.bytes(5, 5)
        let forged = Revocation(
            of: node, created: 1, reason: "", cutoffs: [], key: mesh.enrol, mesh: mesh.root.meshID)
        let good = Revocation(
            of: node, created: 1, reason: "", cutoffs: [], key: mesh.revoke, mesh: mesh.root.meshID)
        await #expect(throws: StoreError.self) { try await revoke(forged, at: site) }
        let elsewhere = Write(.put, try RecordKey("somebody/else"), body: good.encoded)
        await #expect(throws: StoreError.self) {
            _ = try await site.writer.write(
                WriteRequest(scope: Revocation.scope, writes: [elsewhere]))
        }
        #expect(try site.reader.allRevocations().isEmpty)
        #expect(try await revoke(good, at: site))
        #expect(try await !revoke(good, at: site))
        #expect(site.reader.revoked.contains(node))
    }

    @Test func `removes the records past the cutoff, and restores what they superseded`()
        async throws
    {
        let (server, peer, thief) = (
            try await syncedStore("a"), try await syncedStore("b"), try await syncedStore("thief")
        )
        try await server.put(prices, "soup", "4")
        try await thief.put(prices, "tea", "2")
        #expect(try await thief.reconcile(with: server) != nil)
        #expect(try await peer.reconcile(with: server) != nil)
        let document = try revocation(of: thief, asKnownTo: peer)
        try await thief.put(prices, "soup", "0")
        try await thief.put(prices, "tea", "0")
        try await thief.put(orders, "o/1", "fraud")
        #expect(try await thief.reconcile(with: server) != nil)
        #expect(try await thief.reconcile(with: peer) != nil)
        #expect(try server.text(prices, "soup") == "0")
        #expect(try peer.text(prices, "tea") == "0")

        #expect(try await revoke(document, at: server))
        #expect(try server.text(prices, "soup") == "4")
        #expect(try server.text(orders, "o/1") == nil)
        #expect(try await server.reconcile(with: peer) != nil)
        for store in [server, peer] {
            #expect(store.reader.revoked.contains(thief.reader.identity.certificate))
            #expect(try store.text(prices, "soup") == "4")
            #expect(try store.text(prices, "tea") == "2")
            #expect(try store.reader.liveCount(in: orders) == 0)
        }
        for scope in [prices, orders, Revocation.scope] {
            #expect(try server.root(of: scope) == peer.root(of: scope))
        }
        // The thief's later messages are refused as revoked.
        let outcomes = try await peer.writer.ingest(thief.allCommits(of: orders))
        #expect(outcomes.map(\.refusal) == [.revoked])
    }

    @Test func `makes the revoked server refuse writes, even after a restart`()
        async throws
    {
        let identity = mesh.identity("thief")
        var thief = try mesh.store(identity)
        #expect(try await thief.reconcile(with: centre) != nil)
        try await thief.put(prices, "tea", "2")
        let document = try revocation(of: thief, asKnownTo: thief)
        try await revoke(document, at: thief)
        await #expect(throws: StoreError.refused(.revoked)) {
            try await thief.put(prices, "tea", "3")
        }
        thief.close()
        thief = try mesh.store(identity)
        #expect(thief.reader.revoked.contains(identity.certificate))
        await #expect(throws: StoreError.refused(.revoked)) {
            try await thief.put(prices, "tea", "3")
        }
        #expect(try thief.text(prices, "tea") == "2")
    }

    @Test func `uses the lower cutoff if a node is revoked twice`() async throws {
        let (server, thief) = (try await syncedStore("a"), try await syncedStore("thief"))
        try await thief.put(prices, "tea", "1")
        let early = try revocation(of: thief, asKnownTo: thief)
        try await thief.put(prices, "milk", "1")
        try await thief.put(orders, "o/1", "late")
        let late = try revocation(of: thief, asKnownTo: thief)
        #expect(try await thief.reconcile(with: server) != nil)
        try await revoke(late, at: server)
        #expect(try server.text(prices, "milk") == "1")
        try await revoke(early, at: server)
        #expect(try server.text(prices, "milk") == nil)
        #expect(try server.text(prices, "tea") == "1")
        #expect(try server.reader.liveCount(in: orders) == 0)
    }

    @Test func `removes a whole commit if the cutoff falls inside it`() async throws {
        let (server, thief) = (try await syncedStore("a"), try await syncedStore("thief"))
        try await thief.put(prices, "tea", "1")
        let writes = try ["x", "y", "z"].map { Write(.put, try RecordKey($0), body: [1]) }
        _ = try await thief.writer.write(WriteRequest(scope: prices, writes: writes))
        #expect(try await thief.reconcile(with: server) != nil)
        let known = try #require(
            try server.writer.revocations.planCutoffs(
                of: thief.reader.identity.certificate.node, before: nil
            ).first)
        // "tea" has sequence number 1, and the commit of three writes has 2 to 4.
        #expect(known.cutoff.through == 4)
        let within = Revocation.Cutoff(
            scope: prices, generation: known.cutoff.generation, through: 3)
        let document = Revocation(
            of: thief.reader.identity.certificate.node, created: 1, reason: "", cutoffs: [within],
            key: mesh.revoke, mesh: mesh.root.meshID)
        try await revoke(document, at: server)
        #expect(try server.reader.liveCount(in: prices) == 1)
        #expect(
            try server.writer.revocations.planCutoffs(of: document.node, before: nil).map(
                \.frontier)
                == [1])
    }

    @Test func `can cut off the records from a given timestamp on`()
        async throws
    {
        let identity = mesh.identity("till")
        let times: [UInt64] = [1_700_000_000_000, 1_700_000_060_000, 1_700_000_120_000]
        let clock = SharedClock(times[0])
        let till = try mesh.store(identity, clock: { clock.now })
        #expect(try await till.reconcile(with: centre) != nil)
        for (index, time) in times.enumerated() {
            clock.now = time
            try await till.put(prices, "k\(index)", "v")
        }
        let node = identity.certificate.node
        let cutoffsBefore = { (since: UInt64?) in
            try till.writer.revocations.planCutoffs(of: node, before: since).map(\.cutoff.through)
        }
        #expect(try cutoffsBefore(nil) == [3])
        #expect(try cutoffsBefore(times[1]) == [1])
        #expect(try cutoffsBefore(times[0]) == [0])
        #expect(try cutoffsBefore(times[2] + 1) == [3])
    }

    /// A reference model that predicts the live versions from what each write had observed.
    private struct Model {
        /// Every version written, by its ID (`Dot`), with the versions that it overwrote.
        private var versions: [Dot: (key: RecordKey, observed: Set<Dot>)] = [:]

        /// The live versions of the keys that are about to be written.
        func observed(_ writes: [Write], at store: Store) throws -> [Set<Dot>] {
            try writes.map {
                Set(try store.reader.get($0.key, in: prices)?.versions.map(\.dot) ?? [])
            }
        }

        mutating func note(_ receipts: [Receipt], _ writes: [Write], observed: [Set<Dot>]) throws {
            for (index, receipt) in receipts.enumerated() {
                versions[try #require(receipt.dot)] = (writes[index].key, observed[index])
            }
        }

        /// The versions of a key that must be live, and those that may be. Each restart of a node
        /// can begin a new log. If a whole log is cut off, its knowledge of the node's earlier logs
        /// is lost, so versions from those logs may become live again.
        ///
        /// `cutoff` gives the last valid sequence number of a log, or nil if the log is not
        /// revoked.
        func live(
            _ key: RecordKey, cutoff: (Author) -> UInt64?
        ) -> (must: Set<Dot>, may: Set<Dot>) {
            let valid = versions.filter { entry in
                let lastValid: UInt64 = cutoff(entry.key.author) ?? .max
                return entry.value.key == key && entry.key.sequence <= lastValid
            }
            let replaced = valid.keys.reduce(into: Set<Dot>()) { $0.formUnion(ancestors(of: $1)) }
            let nodesWithVoidLog = Set(
                versions.keys.map(\.author).filter { cutoff($0) == 0 }.map(\.node))
            let must = Set(valid.keys).subtracting(replaced)
            return (
                must, must.union(valid.keys.filter { nodesWithVoidLog.contains($0.author.node) })
            )
        }

        /// Everything that the writer of a version had observed, directly or through others.
        private func ancestors(of dot: Dot) -> Set<Dot> {
            (versions[dot]?.observed ?? []).reduce(into: Set<Dot>()) { all, other in
                all.insert(other)
                all.formUnion(ancestors(of: other))
            }
        }
    }

    /// Two stolen servers write and restart at random, and are revoked at different stores.
    @Test(.enabled(if: runsSlowTests), .serialized, arguments: 0..<60)
    func `converges as if the revoked server had stopped at the cutoff`(seed: UInt64)
        async throws
    {
        var random = SeededGenerator(seed: seed)
        var stores: [Store] = []
        for name in ["early", "late", "witness"] { stores.append(try await syncedStore(name)) }
        let identities = ["thief", "fence"].map { mesh.identity($0) }
        var thieves = try identities.map { try mesh.store($0) }
        for thief in thieves { #expect(try await thief.reconcile(with: centre) != nil) }
        var model = Model()
        var cutoffs = RevokedLogs()
        for step in 0..<50 {
            // One of the three honest stores and two thieves writes up to three of six keys.
            let which = Int(random.next() % 5)
            let writer = which < 3 ? stores[which] : thieves[which - 3]
            let keys = Set((0...random.next() % 3).map { _ in "k\(random.next() % 6)" }).sorted()
            let writes = try keys.map {
                Write(.put, try RecordKey($0), body: Array("\(step)".utf8))
            }
            let observed = try model.observed(writes, at: writer)
            let receipts = try await writer.writer.write(
                WriteRequest(scope: prices, writes: writes))
            try model.note(receipts, writes, observed: observed)
            if random.next() % 6 == 0 {
                let index = Int(random.next() % 2)
                thieves[index].close()
                thieves[index] = try mesh.store(identities[index])
            }
            // Revoke the first thief at the store "early", and the second at the store "late".
            if step == 20 || step == 30 {
                let (index, thief) = step == 20 ? (0, thieves[0]) : (1, thieves[1])
                #expect(try await stores[index].reconcile(with: thief) != nil)
                let document = try revocation(of: thief, asKnownTo: stores[index])
                cutoffs.add(document)
                try await revoke(document, at: stores[index])
            }
            let other = stores[Int(random.next() % 3)]
            let thief = thieves[Int(random.next() % 2)]
            let certificate = thief.reader.identity.certificate
            let isKnownRevoked = [other, thief].contains { $0.reader.revoked.contains(certificate) }
            if random.next() % 2 == 0, !isKnownRevoked {
                #expect(try await other.reconcile(with: thief) != nil)
            }
            // A server that has received its own revocation refuses writes, so stop here.
            if thieves.contains(where: {
                $0.reader.revoked.contains($0.reader.identity.certificate)
            }) {
                break
            }
        }
        for (left, right) in [(0, 1), (1, 2), (0, 2), (0, 1), (1, 2)] {
            #expect(try await stores[left].reconcile(with: stores[right]) != nil)
        }
        for name in 0..<6 {
            let key = try RecordKey("k\(name)")
            let expected = model.live(key) { cutoffs.end(of: $0, in: prices) }
            for store in stores {
                let live = Set(try store.reader.get(key, in: prices)?.versions.map(\.dot) ?? [])
                #expect(
                    live.isSuperset(of: expected.must) && live.isSubset(of: expected.may),
                    "\(key) at \(store.reader.identity.certificate.ticket.node)")
            }
        }
        #expect(try stores.allSatisfy { try $0.root(of: prices) == stores[0].root(of: prices) })
    }

    @Test func `restores a value that was overwritten in the same transaction`()
        async throws
    {
        let (server, thief) = (try await syncedStore("a"), try await syncedStore("thief"))
        try await server.put(prices, "soup", "4")
        #expect(try await thief.reconcile(with: server) != nil)
        let document = try revocation(of: thief, asKnownTo: server)
        try await thief.put(prices, "soup", "0")
        let messages = try thief.allCommits(of: prices).filter {
            $0.author.node == thief.reader.identity.certificate.node
        }
        // Keep the writer busy, so that both jobs share the next transaction.
        let waiting = DispatchSemaphore(value: 0)
        let busy = Task { try await server.put(orders, "busy", "x") }
        server.writer.ingest(messages.map { ReceivedCommits($0) }) { _ in waiting.signal() }
        server.writer.revocations.add(document) { _ in waiting.signal() }
        _ = try await busy.value
        await Task.detached { for _ in 0..<2 { waiting.wait() } }.value
        #expect(try server.text(prices, "soup") == "4")
        let fresh = try await syncedStore("b")
        #expect(try await fresh.reconcile(with: server) != nil)
        #expect(try fresh.text(prices, "soup") == "4")
    }

    @Test func `restores a value although the thief floods the undo history`()
        async throws
    {
        let identity = mesh.identity("a")
        var server = try mesh.store(identity)
        #expect(try await server.reconcile(with: centre) != nil)
        let thief = try await syncedStore("thief")
        try await server.put(prices, "soup", "4")
        #expect(try await thief.reconcile(with: server) != nil)
        let document = try revocation(of: thief, asKnownTo: server)
        try await thief.put(prices, "soup", "0")
        // Exceed the 16 MiB that are retained of versions which their own author superseded.
        let picture = String(repeating: "x", count: 60_000)
        for round in 0..<30 {
            let writes = try (0..<10).map {
                Write(.put, try RecordKey("k\($0)"), body: Array("\(round)\(picture)".utf8))
            }
            _ = try await thief.writer.write(WriteRequest(scope: prices, writes: writes))
            #expect(try await server.reconcile(with: thief) != nil)
        }
        // A store trims its history at the first overwrite after a start, so cause both.
        server.close()
        server = try mesh.store(identity)
        try await thief.put(prices, "k0", "last")
        #expect(try await server.reconcile(with: thief) != nil)
        server.writer.waitUntilIdle()
        #expect(server.reader.statistics.counts.supersededTrimmed > 0)
        try await revoke(document, at: server)
        #expect(try server.text(prices, "soup") == "4")
        #expect(try server.reader.liveCount(in: prices) == 1)
    }

    @Test func `handles a log that jumps to a huge sequence number`()
        async throws
    {
        let server = try await syncedStore("a")
        let identity = mesh.identity("thief")
        try server.reader.certificates.add(identity.certificate)
        let writer = PeerWriter(identity)
        let author = writer.author
        let first = writer.commit(prices, [try writer.record("w")])
        let far = writer.commit(prices, [try writer.record("x")], first: 1 << 60)
        let message = writer.run([first, far])
        _ = try await server.writer.ingest([message])
        let document = Revocation(
            of: author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        try await revoke(document, at: server)
        #expect(try server.reader.liveCount(in: prices) == 0)
        #expect(try server.writer.revocations.planCutoffs(of: author.node, before: nil).isEmpty)
        let fresh = try await syncedStore("b")
        #expect(try await fresh.reconcile(with: server) != nil)
    }

    @Test func `stays in force and replicates after its record loses a fork`()
        async throws
    {
        let server = try await syncedStore("a")
        // The carrier is the server in whose log the revocation is stored.
        let carrier = mesh.identity("carrier")
        try server.reader.certificates.add(carrier.certificate)
        let writer = PeerWriter(carrier)
        func message(_ node: NodeID, _ reason: String) throws -> CommitsMessage {
            let document = Revocation(
                of: node, created: 1, reason: reason, cutoffs: [], key: mesh.revoke,
                mesh: mesh.root.meshID)
            let record = Record(
                kind: .put, stamp: HybridTime(1), key: document.key, context: .empty,
                contentType: Revocation.contentType, body: document.encoded)
            return writer.message(Revocation.scope, [record])
        }
        let victim: NodeID = TestMesh.bytes(4, 4)
        _ = try await server.writer.ingest([try message(victim, "real")])
        #expect(server.reader.revoked.contains(victim))
        // The carrier's stolen key signs other commits at the same sequence number (a fork). The
        // lowest hash wins, so one of the 20 is likely to displace the real revocation's record.
        let decoys = try (0..<20).map { try message(TestMesh.bytes(5, UInt8($0)), "decoy") }
        for decoy in decoys { _ = try await server.writer.ingest([decoy.asFill]) }
        server.writer.waitUntilIdle()
        #expect(server.reader.revoked.contains(victim))
        let fresh = try await syncedStore("b")
        #expect(try await fresh.reconcile(with: server) != nil)
        #expect(fresh.reader.revoked.contains(victim))
    }
}

extension CommitsMessage {
    /// The same commits as a backfill, which the store examines even if its log is already longer.
    fileprivate var asFill: CommitsMessage {
        CommitsMessage(scope: scope, author: author, after: 0, through: 0, commits: commits)
    }
}
