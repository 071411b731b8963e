// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import MeshAPI
import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct `An erasure's preview` {
    @Test func `covers a writer's earlier log however many logs the scope has`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(["prices": .prices])
        defer { store.close() }
        let scope = Scope(namespace: "prices", audience: .site("s1"))
        func write(_ key: String, by writer: PeerWriter) async throws {
            _ = try await store.receive(writer.message(scope, [try writer.record(key)]))
        }
        let shop = mesh.identity("shop")
        try store.reader.certificates.add(shop.certificate)
        try await write("other", by: PeerWriter(shop, generation: 1 << 32))
        try await write("frank", by: PeerWriter(shop, generation: 2 << 32))
        for number in 0..<Erasure.cutoffsMax {
            let identity = mesh.identity("n\(number)")
            try store.reader.certificates.add(identity.certificate)
            try await write("k\(number)", by: PeerWriter(identity))
        }
        #expect(try store.reader.liveCount(in: scope) == Erasure.cutoffsMax + 2)

        let wanted = ErasureSelection(namespace: "prices", site: "s1", keys: ["frank"], prefix: nil)
        let preview = try ErasureSearch(wanted, in: store.writer).run(on: ManualClock())
        let generations: [String] = preview.scopes.flatMap(\.places).map(\.life)
        #expect(generations.sorted() == ["100000000", "200000000"])
    }

    @Test(arguments: [0, 3])
    func `counts the logs with future timestamps that do not fit`(excess: Int) throws {
        let node: NodeID = try TestMesh().identity("shop").certificate.node
        let futureDated: [Dot] = (1...Erasure.cutoffsMax + excess).map {
            Dot(author: Author(node: node, generation: WriterGeneration(UInt64($0))), sequence: 2)
        }
        var collector = ErasureSearch.CutoffCollector(cutoffNeededAfter: 0)
        collector.required[futureDated[0].author] = 1
        let (cutoffs, omitted) = try collector.cutoffs([], futureDated: futureDated)
        #expect(cutoffs == Array(futureDated.prefix(Erasure.cutoffsMax)))
        #expect(omitted == excess)
    }
}
