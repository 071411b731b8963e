// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshTesting
import MeshTrust
import Testing

@testable import MeshStore

/// A job is identified by its number of records, and maintenance by 0.
@Suite struct `The writer's backlog` {
    private static let prices: Scope = Scope(namespace: "prices", audience: .site("s1"))
    private var backlog: WriterBacklog = WriterBacklog()

    private mutating func write(_ counts: Int..., bytes: Int = 1, in scope: Scope = prices) throws {
        let put = Write(.put, try RecordKey("k"), body: [UInt8](repeating: 0, count: bytes))
        for count in counts {
            let request = WriteRequest(scope: scope, writes: Array(repeating: put, count: count))
            backlog.add(WriterBacklog.Entry(.write(request) { _ in }))
        }
    }

    private mutating func ingest(_ counts: Int...) throws {
        let peer = PeerWriter(try TestMesh().identity("peer"))
        for count in counts {
            let message = peer.message(
                Self.prices, Array(repeating: try peer.record("k"), count: count))
            backlog.add(WriterBacklog.Entry(.ingest([ReceivedCommits(message)]) { _ in }))
        }
    }

    private mutating func expect(
        _ transactions: [Int]..., at location: SourceLocation = #_sourceLocation
    ) {
        for expected in transactions {
            let taken: [Int] = backlog.takeTransaction().map { job in
                switch job {
                case .write(let request, _): request.count
                case .ingest(let messages, _): Int(messages[0].message.recordCount)
                default: 0
                }
            }
            #expect(taken == expected, sourceLocation: location)
        }
    }

    @Test mutating func `keeps a barrier behind the batches`() throws {
        try write(500)
        backlog.add(WriterBacklog.Entry(.ingest([]) { _ in }))
        #expect(backlog.takeTransaction().map(\.isBarrier) == [false, true])
    }

    @Test mutating func `returns a postponed write to its place`() throws {
        try write(500, 1, 2, 502)
        let taken: [StoreJob] = backlog.takeTransaction()
        backlog.putBack([1: WriterBacklog.Entry(taken[1], rowsAtLeast: 8192)])
        expect([500], [2], [502])
    }

    @Test mutating func `puts small writes first without starving the batches`() throws {
        try write(500, 1000, 502, 1, 2)
        expect([1, 2])
        for _ in 1..<WriterBacklog.overtakesMax {
            #expect(backlog.anticipatesSmallWrite)
            try write(1)
            expect([1])
        }
        #expect(!backlog.anticipatesSmallWrite)
        try write(3)
        expect([500, 3])
        try write(4)
        expect([4], [1000], [502], [])
    }

    @Test mutating func `holds bulk back only for a client that was just answered`() throws {
        try write(1)
        expect([1])
        #expect(!backlog.anticipatesSmallWrite)
        try write(500, 501)
        #expect(backlog.anticipatesSmallWrite)
        try write(3)
        #expect(!backlog.anticipatesSmallWrite)
        expect([3])
        #expect(backlog.anticipatesSmallWrite)
        try ingest(2)
        #expect(!backlog.anticipatesSmallWrite)
        expect([2], [500])
        #expect(!backlog.anticipatesSmallWrite)
    }

    @Test(arguments: [60_000, 1000] as [UInt64])
    mutating func `groups batches again once small writes have ceased`(now: UInt64) throws {
        try write(1, 500, 501, 502)
        backlog.advance(toWallMilliseconds: 50_000)
        backlog.advance(toWallMilliseconds: 59_999)
        expect([1], [500])
        backlog.advance(toWallMilliseconds: now)
        expect([501, 502])
    }

    @Test mutating func `limits a transaction by rows and by bytes`() throws {
        for _ in 0..<9 { try write(1000) }
        expect(Array(repeating: 1000, count: 8), [1000])
        try write(1, 2, 3, bytes: 500_000)
        expect([1, 2], [3])
    }

    @Test mutating func `trims once, beside small writes but not beside a batch`() throws {
        try write(1, 500)
        for _ in 0..<2 { backlog.add(WriterBacklog.Entry(.trim)) }
        expect([1])
        backlog.add(WriterBacklog.Entry(.trim))
        try write(2)
        expect([2], [0], [500])
        try write(3)
        backlog.add(WriterBacklog.Entry(.trim))
        expect([0, 3], [])
    }

    @Test mutating func `keeps a trim behind a revocation`() throws {
        try write(1, 500)
        try write(3, in: Revocation.scope)
        try write(501)
        backlog.add(WriterBacklog.Entry(.trim))
        expect([1], [500, 3], [0], [501])
    }

    @Test mutating func `merges batches only as far as the last one's pace allows`() throws {
        try write(1, 200, 201, 150, 151, 152, 153, 154, 155)
        expect([1], [200, 201])
        backlog.noteWorkTime(.milliseconds(12))
        expect([150, 151])
        backlog.noteWorkTime(.seconds(1))
        expect([152])
        backlog.noteWorkTime(.zero)
        try write(2)
        expect([2])
        backlog.noteWorkTime(.seconds(1))
        expect([153, 154, 155])
    }

    @Test mutating func `lets a small write pass deferred work, but not twice in a row`() throws {
        try write(500)
        let besideBulk: Bool = backlog.postponesDeferredWork()
        try write(1)
        let besideSmallWrite: [Bool] = (0..<3).map { _ in backlog.postponesDeferredWork() }
        #expect(!besideBulk && besideSmallWrite == [true, false, true])
    }

    @Test mutating func `runs a barrier after every earlier write`() throws {
        try write(500, 501)
        backlog.add(WriterBacklog.Entry(.rebalanceRights([]) { _ in }))
        try write(1)
        expect([1], [500], [501, 0])
    }

    @Test mutating func `keeps commits behind earlier commits and revocations`() throws {
        try write(500)
        try ingest(1, 200, 2)
        expect([1], [500, 200, 2])
        try write(500)
        try write(3, in: Revocation.scope)
        try ingest(4)
        expect([500, 3, 4])
    }
}

@Suite struct `A store with waiting batches` {
    @Test func `commits a small write first, and each batch by itself`() async throws {
        let mesh = try TestMesh()
        let store: Store = try await mesh.centre(["prices": .prices])
        let scope = Scope(namespace: "prices", audience: .site("s1"))
        let requests: [WriteRequest] = try [2, 200, 201, 1].map { count in
            WriteRequest(
                scope: scope,
                writes: try (0..<count).map {
                    Write(
                        .put, try RecordKey("\(count)/\($0)"), contentType: "text/plain",
                        body: [0x31])
                })
        }
        // The writer is busy while it completes a job, so the other requests wait together.
        store.writer.write(requests[0]) { _ in
            for request in requests.dropFirst() { store.writer.write(request) { _ in } }
        }
        store.writer.waitUntilIdle()
        let log: StreamChunk = try store.reader.streams.next(
            .tail(scope, store.reader.author, after: 0))
        let counts: [Int] = log.messages.flatMap(\.commits).map(\.records.count)
        #expect(counts == [2, 1, 200, 201])
    }
}
