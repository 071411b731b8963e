// SPDX-License-Identifier: Apache-2.0

import Dispatch
import MeshCore
import MeshIndex
import MeshQuery
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

/// Gives each test a thread. On the shared pool, every `await` would queue behind the other suites,
/// and that wait counts against the time limit.
private struct OwnThread: SuiteTrait, TestTrait, TestScoping {
    let isRecursive: Bool = true

    func provideScope(
        for test: Test, testCase: Test.Case?,
        performing function: @concurrent @Sendable () async throws -> Void
    ) async throws {
        try await withTaskExecutorPreference(ReaderPool(count: 1)) { try await function() }
    }
}

@Suite(.timeLimit(.minutes(5)), OwnThread()) final class `Index updates` {
    /// Counts the indexed changes, and can hold up the index's writer.
    private final class Observer: IndexObserver {
        let counts: Mutex<[String: Int]> = Mutex([:])
        let obstacle: Mutex<DispatchSemaphore?> = Mutex(nil)
        let slices = AsyncStream.makeStream(of: Void.self)

        func observes(_ namespace: String) -> Bool { true }

        func indexReplaced(_ namespace: String) {}

        func indexChanged(_ changes: [IndexChange], in namespace: String, matcher: RowMatcher) {
            counts.withLock { $0[namespace, default: 0] += changes.count }
            slices.continuation.yield()
            obstacle.withLock { $0.take() }?.wait()
        }

        var indexed: [String: Int] { counts.withLock { $0 } }
    }

    private let menu: Scope = Scope("menu@all")!
    private let prices: Scope = Scope("prices@site/hq")!
    private let observer: Observer = Observer()
    private let mesh: TestMesh
    private let store: Store
    private let index: FieldIndex

    init() async throws {
        mesh = try TestMesh()
        store = try await mesh.centre(["menu": .menu, "prices": .prices])
        index = FieldIndex(
            of: store.reader, path: mesh.directory + "/index.sqlite", observer: observer)
        for scope in [menu, prices] { _ = try await index.count(scope) }
    }

    deinit { store.close() }

    private func write(_ keys: Range<Int>, to scope: Scope) async throws {
        let writes: [Write] = try keys.map {
            Write(.put, try RecordKey("k\($0)"), contentType: "text/plain", body: [120])
        }
        _ = try await store.writer.write(WriteRequest(scope: scope, writes: writes))
    }

    @Test func `leave other namespaces to the background`() async throws {
        try await write(0..<600, to: prices)
        try await write(0..<1, to: menu)
        #expect(try await index.count(menu) == 1)
        #expect(observer.indexed == ["menu": 1])

        let background: Task<Void, Never> = Task { [index] in await index.updates.run() }
        index.maintain()
        for await _ in observer.slices.stream where observer.indexed["prices"] == 600 { break }
        background.cancel()
        await background.value
        #expect(try await index.count(prices) == 600)
        #expect(observer.indexed == ["menu": 1, "prices": 600])
    }

    @Test func `hold up neither a thread nor a namespace that is current`() async throws {
        let obstacle = DispatchSemaphore(value: 0)
        observer.obstacle.withLock { $0 = obstacle }
        try await write(0..<100, to: prices)
        let thread = ReaderPool(count: 1)
        func startQuery(_ scope: Scope) -> Task<Int?, any Error> {
            Task(executorPreference: thread) { [index] in try await index.count(scope) }
        }
        let queries: [Task<Int?, any Error>] = (0..<8).map { _ in startQuery(prices) }
        for await _ in observer.slices.stream where observer.indexed["prices"] != nil { break }
        let menuCount: Int? = try await startQuery(menu).value
        #expect(menuCount == 0)
        obstacle.signal()
        for query in queries { #expect(try await query.value == 100) }
    }

    @Test func `skip the feed entries of other namespaces, and none of their own`() async throws {
        for number in 0..<80 {
            let start: FeedPosition = store.reader.lastPosition
            try await write(number..<number + 1, to: prices)
            let end: FeedPosition = store.reader.lastPosition
            try await write(number..<number + 1, to: menu)
            #expect(store.reader.skipUnchanged("menu", after: start) == end)
            #expect(store.reader.skipUnchanged("prices", after: start) == start)
        }
        #expect(try await index.count(menu) == 80)
        #expect(try await index.count(prices) == 80)
    }

    @Test func `go on after the clock steps back`() async throws {
        try await write(0..<3, to: menu)
        #expect(try await index.count(menu) == 3)
        let epoch: [UInt8] = store.reader.epoch
        store.writer.correctClock(by: 5000)
        store.heartbeat(at: 0)
        try await write(3..<4, to: menu)
        #expect(store.reader.epoch != epoch)
        #expect(try await index.count(menu) == 4)
        // A rebuild would have read the fourth record without the observer.
        #expect(observer.indexed == ["menu": 4])
    }

    @Test func `do not resume when a query reaches a closed index`() async throws {
        index.follower.close()
        await #expect(throws: StoreError.closed) { _ = try await self.index.count(self.menu) }
    }
}

extension FieldIndex {
    fileprivate func count(_ scope: Scope) async throws -> Int? {
        var query = Query(scope.namespace, at: .all)
        query.wantsTotal = true
        return try await execute(query, timeout: .seconds(600)).total
    }
}
