// SPDX-License-Identifier: Apache-2.0

import Dispatch
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

@testable import MeshEngine
@testable import MeshRuntime

/// `StoreRequestQueue` verifies a peer's signatures ahead of the writer, and skips commits that it
/// expects to be duplicates. A wrong guess must never let a forged commit through.
@Suite("Verifying signatures before the transaction") struct VerificationTests {
    private typealias Result = (ticket: IngestRequest, outcome: IngestOutcome)

    private let orders = Scope(namespace: "orders", audience: .site("s1"))
    private let mesh: TestMesh
    private let store: Store
    private let peer: PeerWriter
    private let scheduler = ManualScheduler()

    init() async throws {
        mesh = try TestMesh()
        store = try await mesh.centre(["orders": .orders])
        peer = PeerWriter(mesh.identity("peer"))
        try store.reader.certificates.add(peer.identity.certificate)
    }

    /// Builds consecutive commits. The one with the sequence number `forged` has a wrong signature.
    private func chain(of count: UInt64, forging forged: UInt64? = nil) throws -> [Commit] {
        var commits: [Commit] = []
        for sequence in 1...count {
            let commit: Commit = peer.commit(
                orders, [try peer.record("\(sequence)")], first: sequence,
                previous: commits.last?.header.id(in: mesh.root.meshID),
                key: sequence == forged ? TestMesh.key(99, 9) : nil)
            commits.append(commit)
        }
        return commits
    }

    private func send(_ run: [Commit], to queue: StoreRequestQueue) {
        let ticket = IngestRequest(received: ReceivedCommits(peer.run(run)), byteCount: 1)
        queue.ingest(ticket, from: LinkID(1))
    }

    /// Queues one message for each list of commits, and runs the queue until it is empty.
    private func ingest(_ runs: [[Commit]]) -> [Result] {
        let queue = StoreRequestQueue(writer: store.writer, scheduler: scheduler)
        for run in runs { send(run, to: queue) }
        return finish()
    }

    private func finish() -> [Result] {
        store.writer.waitUntilIdle()
        while let work = scheduler.work.withLock({ $0.popLast() }) {
            work()
            store.writer.waitUntilIdle()
        }
        return scheduler.inputs.withLock { $0 }.compactMap { input -> Result? in
            guard case .ingested(_, let ticket, let outcome) = input else { return nil }
            return (ticket, outcome)
        }
    }

    @Test func `covers each new commit once, in order, and no duplicate`() throws {
        // Each run repeats the commit before it, and together they need several transactions.
        let commits: [Commit] = try chain(of: 150)
        let results: [Result] = ingest(commits.indices.map { Array(commits[max(0, $0 - 1)...$0]) })
        let frontiers: [UInt64] = Array(1...150)
        #expect(results.map { $0.outcome.frontier } == frontiers)
        #expect(results.allSatisfy { $0.ticket.received.verifiedCount == 1 })
    }

    @Test func `covers a small message that overtakes bulk`() throws {
        let prices = Scope(namespace: "prices", audience: .site("s1"))
        let bulk: Commit = peer.commit(prices, try (0..<200).map { try peer.record("\($0)") })
        let results: [Result] = ingest([[bulk], try chain(of: 1)])
        #expect(results.map { $0.ticket.message.scope } == [orders, prices])
        #expect(results.map { $0.ticket.received.verifiedCount } == [1, 1])
        #expect(try store.reader.liveCount(in: orders) == 1)
    }

    @Test func `finds a forgery in the middle of a chain`() throws {
        let results: [Result] = ingest([try chain(of: 3, forging: 2)])
        #expect(results.first?.outcome.refusal == .badSignature)
        #expect(try store.reader.liveCount(in: orders) == 0)
    }

    @Test func `checks the messages of a transaction together, and blames the forged one`() throws {
        let commits: [Commit] = try chain(of: 9, forging: 8)
        let results: [Result] = ingest([0..<2, 1..<6, 6..<9].map { Array(commits[$0]) })
        #expect(scheduler.maps.withLock { $0.map(\.count) } == [9])
        #expect(results.map { $0.outcome.stored } == [2, 4, 0])
        #expect(results.map { $0.outcome.refusal } == [nil, nil, .badSignature])
    }

    @Test func `covers a large message that arrives during a write before that write ends`() throws
    {
        let commits: [Commit] = try chain(of: 4)
        let queue = StoreRequestQueue(writer: store.writer, scheduler: scheduler)
        let disk = DispatchSemaphore(value: 0)
        store.writer.ingest([ReceivedCommits]()) { _ in disk.wait() }
        for run in [commits[..<1], commits[1...]] {
            send(Array(run), to: queue)
            while let work = scheduler.work.withLock({ $0.popLast() }) { work() }
        }
        #expect(scheduler.maps.withLock { $0.map(\.count) } == [1, 3])
        disk.signal()
        #expect(finish().map { $0.outcome.frontier } == [1, 4])
        #expect(scheduler.maps.withLock { $0.count } == 2)
    }

    @Test func `spares a core once applications write`() throws {
        let commits: [Commit] = try chain(of: 2)
        _ = ingest([[commits[0]]])
        store.writer.noteNeighbourWrite()
        _ = ingest([[commits[1]]])
        #expect(scheduler.maps.withLock { $0.map(\.sparesCore) } == [false, true])
    }

    @Test func `leaves a commit that it mistook for a duplicate for the writer to verify`() throws {
        let forged: [Commit] = try chain(of: 1, forging: 1)
        let results: [Result] = ingest([forged, forged, try chain(of: 1)])
        // All three commits have the sequence number 1, so the queue checks only the first. The
        // writer must then reject the second forgery and store the genuine commit.
        #expect(results.map { $0.ticket.received.verifiedCount } == [1, 0, 0])
        #expect(results.map { $0.outcome.stored } == [0, 0, 1])
    }
}

private final class ManualScheduler: RuntimeScheduler {
    let inputs = Mutex<[Input]>([])
    let work = Mutex<[@Sendable () -> Void]>([])
    let maps = Mutex<[(count: Int, sparesCore: Bool)]>([])
    let now = Instant(nanoseconds: 0)

    func post(_ input: Input) -> Bool {
        inputs.withLock { $0.append(input) }
        return true
    }

    func post(_ input: Input, after delay: Duration, repeating interval: Duration?)
        -> RuntimeScheduler.Cancellation
    {
        Issue.record("the queue sets no timer")
        return {}
    }

    func runStoreWork(mayBlock: Bool, _ next: @escaping @Sendable () -> Void) {
        work.withLock { $0.insert(next, at: 0) }
    }

    func map<Item: Sendable, Value: Sendable>(
        _ items: [Item], sparingCore: Bool, _ transform: @Sendable (Item) -> Value
    ) -> [Value] {
        maps.withLock { $0.append((items.count, sparingCore)) }
        return items.map(transform)
    }
}
