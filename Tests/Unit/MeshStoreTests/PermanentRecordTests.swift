// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
@testable import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

/// Revoking a stolen server (`thief`) removes every record that it wrote. But three kinds of record
/// must stay in force: namespace policies, erasures (orders to destroy data), and revocations of
/// application tokens. Each server therefore saves them in its local state, and its `Republisher`
/// writes them again if they vanish. It also copies them to other sites, as a backup.
///
/// A token's revocation is a record with an empty value, so reading it gives "" if it exists and
/// nil if not. A copy of it is accepted only if a central server has signed (endorsed) the copy.
@Suite struct `Permanent records` {
    private let mesh: TestMesh
    private let tokens = Scope(namespace: AppToken.namespace, audience: .site("s1"))
    private let orders = Scope(namespace: "orders", audience: .site("s1"))

    init() throws { mesh = try TestMesh() }

    private func token(_ name: String) -> AppToken {
        AppToken(name: name, hash: Blake2b.hash(Array(name.utf8)), expires: 0, grants: [])
    }

    private func write(_ key: String, _ body: [UInt8] = [], in scope: Scope, at store: Store)
        async throws
    {
        let write = Write(.put, try RecordKey(key), body: body)
        _ = try await store.writer.write(WriteRequest(scope: scope, writes: [write]))
    }

    private func revokeServer(_ server: Store, at store: Store) async throws {
        let certificate = server.reader.identity.certificate
        let revocation = Revocation(
            of: certificate.node, created: 1_700_000_000_000, reason: "stolen", cutoffs: [],
            serials: [certificate.ticket.serial], key: mesh.revoke, mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            store.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }

    private func republish(_ republisher: Republisher, _ store: Store, atSecond second: Int64 = 0) {
        while let pass = republisher.nextPass(now: Instant(nanoseconds: second * 1_000_000_000)) {
            pass()
            store.writer.waitUntilIdle()
        }
    }

    private func copies(at store: Store, site: String) throws -> Int {
        try store.reader.list(CopyCodec.statusScope(at: site), prefix: [], after: nil, limit: .max)
            .count
    }

    private func erasure(of scope: Scope, by key: SigningKey) throws -> PermanentRecord {
        let target = Erasure.Target(key: try RecordKey("k"), in: scope, mesh: mesh.root.meshID)
        let erasure = try Erasure(
            of: [target], in: scope, before: 1, cutoffs: .empty, key: key, mesh: mesh.root.meshID)
        let name = KeyName(scope: Erasure.scope(for: scope), key: erasure.key)
        return try #require(PermanentRecord(name, body: erasure.encoded))
    }

    @Test func `are rewritten after a revocation and a restart, unless the token is gone too`()
        async throws
    {
        let (identity, thief) = (mesh.identity("a"), try mesh.store(mesh.identity("b")))
        defer { thief.close() }
        var store = try mesh.store(identity)
        // A stolen server revokes a real token and one of its own, and is then revoked itself.
        let (realToken, thiefToken) = (token("pos"), token("junk"))
        try await write(realToken.key, realToken.encoded, in: tokens, at: store)
        try await write(thiefToken.key, thiefToken.encoded, in: tokens, at: thief)
        for one in [realToken, thiefToken] {
            try await write(one.revocationKey, in: tokens, at: thief)
        }
        _ = try await store.reconcile(with: thief)
        republish(Republisher(writer: store.writer), store)
        try await revokeServer(thief, at: store)
        #expect(try store.text(tokens, realToken.revocationKey) == nil)
        store.close()

        store = try mesh.store(identity)
        defer { store.close() }
        store.reader.permanentRecords.loadCopiesAndSaved()
        #expect(try store.reader.permanentRecords.revokes(realToken, in: tokens))
        republish(Republisher(writer: store.writer), store)
        #expect(try store.text(tokens, realToken.revocationKey) == "")
        #expect(try store.text(tokens, thiefToken.revocationKey) == nil)
        // Only the real token's revocation is still remembered.
        #expect(try store.reader.localState.all(.permanent).count == 1)
    }

    @Test func `keep a namespace dropped after the server that dropped it is revoked`()
        async throws
    {
        let centre = try await mesh.centre(["orders": .orders])
        let thief = try mesh.store(mesh.identity("thief", site: "hq", central: true))
        let store = try mesh.store(mesh.identity("a"))
        defer { for one in [centre, thief, store] { one.close() } }
        let retired = NamespacePolicy(audience: .site, writers: .nobody, merge: .log)
        let drop = try mesh.define(
            "orders", retired, retention: .dropped, created: 1_700_000_000_001)
        _ = try await thief.writer.write(WriteRequest(scope: NamespacePolicy.scope, writes: [drop]))
        for peer in [centre, thief] { _ = try await store.reconcile(with: peer) }
        try await revokeServer(thief, at: store)

        await #expect(throws: StoreError.self) { try await store.put(orders, "1", "soup") }
        let republisher = Republisher(writer: store.writer)
        republish(republisher, store)
        // The site gives the centre 10 seconds to rewrite the policy itself.
        republish(republisher, store, atSecond: 9)
        #expect(try copies(at: store, site: "s1") == 0)
        republish(republisher, store, atSecond: 10)
        #expect(try copies(at: store, site: "s1") == 1)
        _ = try await store.reconcile(with: centre)
        republish(Republisher(writer: centre.writer), centre)
        #expect(try centre.reader.get(drop.key, in: NamespacePolicy.scope)?.versions.count == 2)
    }

    @Test func `pause retention while the policy with the longer period is lost`() async throws {
        let centre = try await mesh.centre([:])
        let thief = try mesh.store(mesh.identity("thief", site: "hq", central: true))
        defer { for one in [centre, thief] { one.close() } }
        for (store, period, created) in [(centre, "1d", UInt64(1)), (thief, "400d", 2)] {
            let policy = try mesh.define(
                "orders", .orders, retention: .period(#require(RetentionPeriod(period))),
                created: created)
            _ = try await store.writer.write(
                WriteRequest(scope: NamespacePolicy.scope, writes: [policy]))
        }
        _ = try await centre.reconcile(with: thief)
        try await revokeServer(thief, at: centre)

        // Revoking the thief removed the 400-day policy, and the remaining 1-day policy would
        // delete records too early. So `ScopePurge.init` returns nil until it is republished.
        #expect(try ScopePurge(orders, in: centre.writer) {} == nil)
        republish(Republisher(writer: centre.writer), centre)
        #expect(try ScopePurge(orders, in: centre.writer) {} != nil)
    }

    @Test func `are not taken from a copy without an operator's signature`() async throws {
        let (centre, thief) = (try await mesh.centre([:]), try mesh.store(mesh.identity("a")))
        defer { for one in [centre, thief] { one.close() } }
        let refusals = Mutex(0)
        var observers = StoreObservers()
        observers.operationFailed = { _, _ in refusals.withLock { $0 += 1 } }
        centre.observe(observers)
        let hq = Scope(namespace: AppToken.namespace, audience: .site("hq"))
        let name = KeyName(scope: hq, key: try RecordKey(token("pos").revocationKey))
        let forged = [
            try #require(PermanentRecord(name, body: [])),
            try erasure(of: orders, by: thief.reader.identity.nodeKey),
        ]
        let copyScope = CopyCodec.statusScope(at: "s1")
        let writes = try forged.map { try CopyCodec.write(of: RecordCopy($0)) }
        _ = try await thief.writer.write(WriteRequest(scope: copyScope, writes: writes))
        let keyOfCentre = "copy/\(centre.reader.identity.certificate.node)/00"
        try await write(keyOfCentre, forged[0].encoded, in: copyScope, at: thief)

        _ = try await centre.reconcile(with: thief)

        #expect(centre.reader.permanentSet.withLock { $0.scopes.isEmpty })
        // Both forged copies are refused, and so is the copy written under the centre's ID.
        #expect(refusals.withLock { $0 } == 3)
    }

    @Test func `reach a new central server through the signed copy at a restarted site`()
        async throws
    {
        let centres = try ["c1", "c2", "c3"].map {
            try mesh.store(mesh.identity($0, site: "hq", central: true))
        }
        defer { for centre in centres { centre.close() } }
        let (first, second, successor) = (centres[0], centres[1], centres[2])
        let (identity, appToken) = (mesh.identity("w", site: "s2"), token("pos"))
        var siteServer = try mesh.store(identity)
        for centre in centres { try centre.reader.certificates.add(identity.certificate) }
        // The first central server revokes a token of s1 and copies that to s2. The peers see that
        // the copy exists, so their republishers write nothing.
        try await write(appToken.key, appToken.encoded, in: tokens, at: first)
        try await write(appToken.revocationKey, in: tokens, at: first)
        republish(Republisher(writer: first.writer), first)
        for peer in [second, siteServer] {
            _ = try await peer.reconcile(with: first)
            let (position, republisher) = (
                peer.reader.lastPosition, Republisher(writer: peer.writer)
            )
            for time: Int64 in [0, 10] { republish(republisher, peer, atSecond: time) }
            #expect(peer.reader.lastPosition == position)
        }
        // Revoking that server removes the copy, but the site remembers it across a restart.
        for peer in [siteServer, successor] { try await revokeServer(first, at: peer) }
        #expect(try copies(at: siteServer, site: "s2") == 0)
        siteServer.close()

        siteServer = try mesh.store(identity)
        defer { siteServer.close() }
        siteServer.reader.permanentRecords.loadCopiesAndSaved()
        let republisher = Republisher(writer: siteServer.writer)
        for time: Int64 in [0, 10] { republish(republisher, siteServer, atSecond: time) }
        _ = try await successor.reconcile(with: siteServer)
        // The server that signed the copy is revoked, and could have invented the token. So the new
        // central server rewrites the token's revocation only once it has the token itself.
        let atSuccessor = Republisher(writer: successor.writer)
        republish(atSuccessor, successor)
        #expect(try successor.text(tokens, appToken.revocationKey) == nil)
        try await write(appToken.key, appToken.encoded, in: tokens, at: successor)
        republish(atSuccessor, successor)
        #expect(try successor.text(tokens, appToken.revocationKey) == "")
    }

    @Test func `are limited per endorsing server, across all sites`() throws {
        let centre = mesh.identity("c", site: "hq", central: true)
        func tokenRevocation(_ number: Int) throws -> PermanentRecord {
            let scope = Scope(namespace: AppToken.namespace, audience: .site("s\(number % 7)"))
            let name = KeyName(scope: scope, key: try RecordKey("revoked/\(number)"))
            return try #require(PermanentRecord(name, body: []))
        }
        let copy = RecordCopy(
            endorsing: try tokenRevocation(0), as: centre.certificate, key: centre.nodeKey,
            mesh: mesh.root.meshID)
        // Fill one endorser's quota with entries that are known only from copies. The quota applies
        // neither to an unendorsed entry nor at a central server.
        var set = PermanentSet()
        for number in 1...PermanentSet.perEndorserMax {
            let entry = PermanentSet.Entry(
                record: try tokenRevocation(number), originalPosition: nil,
                endorsement: copy.endorsement)
            _ = set.insert(entry, isSaved: true)
        }
        var extra = PermanentSet.Entry(record: copy.record, originalPosition: nil)
        #expect(set.hasCapacity(for: extra, isCentral: false))
        extra.endorsement = copy.endorsement
        #expect(!set.hasCapacity(for: extra, isCentral: false))
        #expect(set.hasCapacity(for: extra, isCentral: true))
    }

    @Test func `are republished without rereading certificates until a server is added`()
        async throws
    {
        let centre = try await mesh.centre([:])
        defer { centre.close() }
        try centre.reader.certificates.add(mesh.identity("a", site: "a").certificate)
        // Write one erasure in each of 130 scopes. Each pass of the republisher handles 64 scopes.
        for site in 0..<130 {
            let scope = Scope(namespace: "orders", audience: .site("s\(site)"))
            let record = try erasure(of: scope, by: mesh.enrol)
            _ = try await centre.writer.write(
                WriteRequest(scope: record.name.scope, writes: [record.write]))
        }
        let republisher = Republisher(writer: centre.writer)
        func copiesAfterPass() throws -> [Int] {
            republisher.nextPass(now: Instant(nanoseconds: 0))?()
            centre.writer.waitUntilIdle()
            return try ["a", "b", "c"].map { try copies(at: centre, site: $0) }
        }
        #expect(try copiesAfterPass() == [64, 0, 0])
        // Save the certificate of `b` directly, so that only rereading the table would find it.
        try centre.reader.records.save(mesh.identity("b", site: "b").certificate)
        #expect(try copiesAfterPass() == [128, 0, 0])
        // Adding `c` normally causes that reread, so the last 2 erasures go to all three sites.
        try centre.reader.certificates.add(mesh.identity("c", site: "c").certificate)
        #expect(try copiesAfterPass() == [130, 2, 2])
    }

    @Test func `are copied to three other sites that still have a server`() async throws {
        let centre = try await mesh.centre([:])
        defer { centre.close() }
        let sites = ["e", "d", "c", "b", "a"]
        let siteServers = try sites.map { try mesh.store(mesh.identity($0, site: $0)) }
        defer { for server in siteServers { server.close() } }
        for server in siteServers {
            try centre.reader.certificates.add(server.reader.identity.certificate)
        }
        let republisher = Republisher(writer: centre.writer)
        for site in ["hq", "a"] {
            let scope = Scope(namespace: "orders", audience: .site(site))
            let record = try erasure(of: scope, by: mesh.enrol)
            _ = try await centre.writer.write(
                WriteRequest(scope: record.name.scope, writes: [record.write]))
        }
        republish(republisher, centre)
        // Each of the two erasures has three copies. Revoking d's server makes other sites step in.
        #expect(try sites.map { try copies(at: centre, site: $0) } == [1, 2, 2, 1, 0])

        try await revokeServer(siteServers[1], at: centre)
        republish(republisher, centre)
        #expect(try sites.map { try copies(at: centre, site: $0) } == [2, 2, 2, 2, 0])
        let position = centre.reader.lastPosition
        republish(republisher, centre, atSecond: 3600)
        #expect(centre.reader.lastPosition == position)
    }
}
