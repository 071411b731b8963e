// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshRuntime

/// A server has 600 counters of 6, which it added while it was alone. A page has 256.
@Suite("Rebalancing rights after a start") struct RightsRebalancerTests {
    private let mesh: TestMesh
    private let store: Store
    private let second: NodeID
    private let third: NodeID
    private let scope: Scope = Scope(namespace: "stock", audience: .site("s1"))

    init() async throws {
        let mesh = try TestMesh()
        let policy = NamespacePolicy(audience: .site, writers: .site, merge: .counter)
        let centre: Store = try await mesh.centre(["stock": policy])
        defer { centre.close() }
        self.mesh = mesh
        store = try mesh.store(mesh.identity("first"))
        second = mesh.identity("second").certificate.node
        third = mesh.identity("third").certificate.node
        _ = try await store.reconcile(with: centre)
        try await add((0..<600).map { "old\($0)" })
    }

    private func add(_ keys: [String]) async throws {
        let writes: [Write] = try keys.map { Write(.increment(6), try RecordKey($0)) }
        var request = WriteRequest(scope: scope, writes: writes)
        request.idempotency = (keys[0], Blake2b.hash(Array(keys[0].utf8)))
        _ = try await store.writer.write(request)
    }

    private func rights(of node: NodeID, to key: String) throws -> Int64 {
        CounterRights(try store.reader.get(RecordKey(key), in: scope)?.cells ?? []).of(node)
    }

    /// Runs the scan of a new process that finds these neighbours alive. Returns its pages.
    @discardableResult
    private func start(with alive: [NodeID], former: [NodeID] = []) -> Int {
        var servers: [RightsDirectory.Server] = []
        for node in [store.reader.author.node] + alive { servers.append(.init(node, .alive)) }
        for node in former { servers.append(.init(node, .former)) }
        store.reader.rights.apply(.site("s1", servers))
        let rebalancer = RightsRebalancer(writer: store.writer)
        let now = Instant(nanoseconds: 0)
        rebalancer.directoryChanged(.site("s1", servers), now: now)
        var pages: Int = 0
        while pages < 100, let pass = rebalancer.nextPass(now: now.advanced(by: .seconds(2))) {
            pass()
            store.writer.waitUntilIdle()
            pages += 1
        }
        return pages
    }

    @Test func `does not read idle counters again`() throws {
        #expect(start(with: [second]) > 2)
        #expect(try rights(of: second, to: "old599") == 3)
        #expect(start(with: [second]) == 1)
    }

    @Test func `shares what was added while the neighbour was away`() async throws {
        start(with: [second])
        start(with: [])
        try await add(["new"])
        #expect(try rights(of: second, to: "new") == 0)
        #expect(start(with: [second]) <= 2)
        #expect(try rights(of: second, to: "new") == 3)
    }

    @Test func `gives a new server its share of idle counters`() throws {
        start(with: [second])
        start(with: [second, third])
        #expect(try rights(of: third, to: "old0") == 1)
    }

    @Test func `gives a server what was scanned in its absence`() async throws {
        start(with: [second, third])
        start(with: [])
        try await add(["new"])
        start(with: [second])
        #expect(try rights(of: third, to: "new") == 0)
        #expect(start(with: [second, third]) <= 2)
        #expect(try rights(of: third, to: "new") == 1)
    }

    @Test func `reads all counters once a server has left its rights to another`() {
        start(with: [second, third])
        #expect(start(with: [second], former: [third]) > 2)
    }

    @Test func `reads all counters if its saved progress is unreadable`() throws {
        start(with: [second])
        try store.reader.localState.put(.spread, Array(scope.description.utf8), value: [9])
        #expect(start(with: [second]) > 2)
    }
}
