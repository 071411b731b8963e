// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshEngine
@testable import MeshRuntime

/// A message is identified by its number of records, and a request by 0.
@Suite struct `The backlog of store requests` {
    private let mesh: TestMesh
    private var peers: [String: PeerWriter] = [:]
    private var backlog: StoreBacklog = StoreBacklog()

    init() throws { mesh = try TestMesh() }

    private mutating func receive(
        _ counts: Int..., in namespace: String, by author: String = "peer",
        on link: LinkID = LinkID(1), times: Int = 1
    ) throws {
        let peer: PeerWriter = peers[author] ?? PeerWriter(mesh.identity(author))
        peers[author] = peer
        let scope = Scope(namespace: namespace, audience: .site("s1"))
        for count in counts {
            let message = peer.message(scope, Array(repeating: try peer.record("k"), count: count))
            let request = IngestRequest(received: ReceivedCommits(message), byteCount: 1)
            for _ in 0..<times {
                backlog.add(.ingest(StoreBacklog.Ingest(request, from: link)), for: link)
            }
        }
    }

    private mutating func expect(
        _ steps: [UInt64]..., isContended: Bool = true,
        at location: SourceLocation = #_sourceLocation
    ) {
        for expected in steps {
            let taken: [UInt64] =
                switch backlog.takeStep(isContended: isContended) {
                case .ingest(let ingests): ingests.map(\.incoming.message.recordCount)
                case .request: [0]
                case nil: []
                }
            #expect(taken == expected, sourceLocation: location)
        }
    }

    @Test mutating func `lets orders pass a catch-up without starving it`() throws {
        try receive(400, in: "prices", times: 100)
        try receive(1, 2, in: "orders")
        expect([1, 2])
        try receive(3, in: "orders")
        expect([400], [3], [400])
        expect(Array(repeating: 400, count: 20), isContended: false)
    }

    @Test mutating func `ends a transaction at 1,024 commits, but splits no message`() throws {
        let peer = PeerWriter(mesh.identity("peer"))
        let scope = Scope(namespace: "orders", audience: .site("s1"))
        let order: Commit = peer.commit(scope, [try peer.record("k")])
        for count in [1000, 24, 1, 1100] {
            let message: CommitsMessage = peer.run(Array(repeating: order, count: count))
            let request = IngestRequest(received: ReceivedCommits(message), byteCount: 1)
            backlog.add(.ingest(StoreBacklog.Ingest(request, from: LinkID(1))), for: LinkID(1))
        }
        for expected in [[1000, 24], [1], [1100]] {
            let taken: [StoreBacklog.Ingest] = backlog.takeIngests(isContended: false)
            #expect(taken.map(\.incoming.message.commits.count) == expected)
        }
    }

    @Test mutating func `keeps the order of a log, and of a scope on one link`() throws {
        try receive(400, 401, in: "prices")
        try receive(1, in: "prices", by: "other")
        try receive(2, in: "prices", on: LinkID(2))
        try receive(3, in: "prices", by: "third", on: LinkID(3))
        expect([3], [400], [401, 2, 1], [])
    }

    @Test mutating func `groups the commits of a fleet, and then its anti-entropy`() throws {
        for number in 1...3 {
            let link = LinkID(UInt64(10 + number))
            var session = SyncSession(role: .responder, salt: Salt([1]), mayShare: { _ in true })
            session.peerSites = ["s\(number)"]
            try receive(number, in: "orders", by: "till\(number)", on: LinkID(UInt64(number)))
            backlog.add(.request(.computeSync(link, session, nil)), for: link)
        }
        // This commit must stay behind the round of its own link.
        try receive(4, in: "orders", on: LinkID(11))
        expect([1, 2, 3])
        #expect(backlog.sitesToCompare == ["s1", "s2", "s3"])
        expect([0], [0], [0], [4], [])
    }

    @Test mutating func `probes with a digest share one refresh`() {
        for number in 1...3 {
            let link = LinkID(UInt64(number))
            let scope = Scope(namespace: "orders", audience: .site("s\(number)"))
            var listing = ScopeListing(scope: scope)
            listing.root = number == 2 ? nil : .zero
            backlog.add(.request(.checkListing(link, listing)), for: link)
        }
        _ = backlog.takeIngests(isContended: false)
        #expect(backlog.sitesToCompare == ["s1", "s3"])
    }

    @Test mutating func `performs a request after the earlier commits of its link`() throws {
        try receive(400, 401, in: "prices")
        backlog.add(.request(.countRecords), for: LinkID(1))
        try receive(1, in: "orders")
        expect([1], [400], [401], [0], [])
    }

    @Test(arguments: [
        StoreRequest.saveCertificate(LinkID(1), []), .verifyRevocation(LinkID(1), []),
    ])
    mutating func `keeps commits behind what decides their admission`(request: StoreRequest) throws
    {
        try receive(400, in: "prices")
        backlog.add(.request(request), for: LinkID(1))
        try receive(1, in: "orders")
        expect([400], [0], [1])
        try receive(400, in: "_tokens")
        try receive(2, in: "orders")
        expect([400, 2])
    }
}
