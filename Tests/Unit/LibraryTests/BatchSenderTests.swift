// SPDX-License-Identifier: Apache-2.0

import MeshClient
import Synchronization
import Testing

/// A row is its own position, and the tests decide what becomes of each request.
@Suite struct BatchSenderTests {
    private typealias Sender = BatchSender<Int, Void>

    private struct Trouble: Error {}

    /// Notes when each request begins and ends.
    private final class Journal: Sendable {
        private let state: Mutex<(open: [[Int]], begun: [[Int]], overlaps: [[[Int]]])> = Mutex(
            ([], [], []))

        var requests: [[Int]] { state.withLock { $0.begun } }
        /// The requests that were in flight whenever one began, including that one.
        var overlaps: [[[Int]]] { state.withLock { $0.overlaps } }

        func begin(_ rows: ArraySlice<Int>) {
            state.withLock { state in
                state.open.append(Array(rows))
                state.begun.append(Array(rows))
                state.overlaps.append(state.open)
            }
        }

        func end(_ rows: ArraySlice<Int>) {
            state.withLock { $0.open.removeAll { $0 == Array(rows) } }
        }
    }

    private func send(
        _ count: Int, rowsMax: Int, inFlightMax: Int = 1, stopsAtRefusal: Bool = false,
        byteCount: Int = 0, key: (Int) -> Int = { $0 }, noting journal: Journal,
        respond: @escaping Sender.Write
    ) async -> [Sender.Response] {
        var sender = Sender(
            rowsMax: rowsMax, inFlightMax: inFlightMax, stopsAtRefusal: stopsAtRefusal
        ) { rows in
            journal.begin(rows)
            for _ in 0..<20 { await Task.yield() }
            let outcome: Sender.Outcome = await respond(rows)
            journal.end(rows)
            return outcome
        }
        for row in 0..<count { await sender.add(row, keyHash: key(row), byteCount: byteCount) }
        await sender.finish()
        return sender.takeResponses()
    }

    private func written(_ responses: [Sender.Response]) -> [Int] {
        responses.flatMap { response -> [Int] in
            guard case .written = response.outcome else { return [] }
            return Array(response.rows)
        }
    }

    @Test(.timeLimit(.minutes(10)))
    func `several batches are in flight, and their responses keep the order of the rows`() async {
        let journal = Journal()
        let responses = await send(20, rowsMax: 2, inFlightMax: 3, noting: journal) { _ in
            while journal.requests.count < 3, !Task.isCancelled { await Task.yield() }
            return .written(())
        }
        #expect(written(responses) == Array(0..<20))
        #expect(journal.overlaps.map(\.count).max() == 3)
    }

    @Test func `halved batches lose no row, and are halved only once`() async {
        var sender = Sender(rowsMax: 4, inFlightMax: 1, stopsAtRefusal: true) { _ in .written(()) }
        for row in 0..<12 {
            if row >= 7 { sender.halveBatches() }
            await sender.add(row, keyHash: row, byteCount: 0)
        }
        await sender.finish()
        let batches = sender.takeResponses().map { Array($0.rows) }
        #expect(batches == [[0, 1, 2, 3], [4, 5, 6], [7, 8], [9, 10], [11]])
    }

    @Test func `batches of wide rows are halved too`() async {
        var sender = Sender(rowsMax: 50, inFlightMax: 1, stopsAtRefusal: true) { _ in .written(()) }
        for row in 0..<8 {
            if row >= 4 { sender.halveBatches() }
            await sender.add(row, keyHash: row, byteCount: 190 << 10)
        }
        await sender.finish()
        #expect(sender.takeResponses().map(\.rows.count) == [4, 2, 2])
    }

    @Test func `batches that share a key are sent one after the other`() async {
        let journal = Journal()
        let key: @Sendable (Int) -> Int = { $0 % 5 }
        _ = await send(60, rowsMax: 2, inFlightMax: 4, key: key, noting: journal) { _ in
            .written(())
        }
        for open in journal.overlaps {
            let keys: [Int] = open.joined().map(key)
            #expect(Set(keys).count == keys.count)
        }
        let sent = Array(journal.requests.joined())
        #expect(sent.filter { key($0) == 0 } == Array(stride(from: 0, to: 60, by: 5)))
    }

    @Test(arguments: [false, true])
    func `no row follows an earlier one of its key that was not written`(isRefusal: Bool) async {
        let journal = Journal()
        let responses = await send(
            30, rowsMax: 1, inFlightMax: 8, stopsAtRefusal: true, key: { $0 % 3 }, noting: journal
        ) { rows in
            guard rows.contains(4) else { return .written(()) }
            return isRefusal ? .refused(Trouble()) : .failed(Trouble())
        }
        #expect(journal.requests.joined().sorted() == Array(0..<7))
        #expect(written(responses) == [0, 1, 2, 3, 5, 6])
    }

    @Test func `a refused batch is written up to the row at fault`() async {
        let responses = await send(200, rowsMax: 100, stopsAtRefusal: true, noting: Journal()) {
            $0.contains(37) ? .refused(Trouble()) : .written(())
        }
        #expect(written(responses) == Array(0..<37))
        #expect(responses.last?.rows == [37])
    }

    @Test(arguments: [37..<38, 0..<500, 100..<200, 499..<500])
    func `each bad row costs about one request, and the others are written`(bad: Range<Int>) async {
        let journal = Journal()
        let responses = await send(500, rowsMax: 500, noting: journal) { rows in
            rows.contains { bad.contains($0) } ? .refused(Trouble()) : .written(())
        }
        #expect(written(responses) == (0..<500).filter { !bad.contains($0) })
        #expect(responses.flatMap(\.rows) == Array(0..<500))
        #expect(journal.requests.count <= bad.count + 27)
    }

    @Test func `a batch that exceeds a limit is halved once, and not for each request`() async {
        let journal = Journal()
        let responses = await send(512, rowsMax: 512, noting: journal) {
            $0.count > 48 ? .refused(Trouble()) : .written(())
        }
        #expect(written(responses) == Array(0..<512))
        #expect(
            journal.requests.map(\.count) == [512, 256, 128, 64] + repeatElement(32, count: 16))
    }

    @Test func `large rows make small batches`() async {
        let journal = Journal()
        _ = await send(30, rowsMax: 500, byteCount: 64 << 10, noting: journal) { _ in .written(()) }
        #expect(journal.requests.map(\.count) == [12, 12, 6])
    }

    @Test(.timeLimit(.minutes(10)))
    func `cancellation ends the requests in flight, and no other begins`() async {
        let journal = Journal()
        let task = Task {
            await send(10, rowsMax: 1, inFlightMax: 3, noting: journal) { _ in
                do { try await Task.sleep(for: .seconds(3600)) } catch { return .failed(error) }
                return .written(())
            }
        }
        task.cancel()
        let responses: [Sender.Response] = await task.value
        #expect(responses.flatMap(\.rows) == [0, 1, 2])
        #expect(written(responses).isEmpty)
    }
}
