// SPDX-License-Identifier: Apache-2.0

/// Groups rows into batches, and keeps several in flight. Imports and connectors write through it.
///
/// A batch waits for the response to every earlier batch that has one of its keys, and none is sent
/// once a failure is known. A row therefore never overtakes an earlier row of its key.
package struct BatchSender<Row: Sendable, Receipt: Sendable> {
    package enum Outcome: Sendable {
        case written(Receipt)
        /// Nothing was written, and one of the rows or their number may be the cause.
        case refused(any Error)
        /// The rows may or may not have been written.
        case failed(any Error)
    }

    /// The result of one request. A refusal is always that of a single row.
    package struct Response: Sendable {
        package let rows: ArraySlice<Row>
        package let outcome: Outcome
    }

    package typealias Write = @Sendable (ArraySlice<Row>) async -> Outcome

    private struct Batch {
        var rows: [Row] = []
        var keys: Set<Int> = []
        var byteCount: Int = 0
    }

    /// The most that a record adds to its key and value, unless it has many writers.
    private static var rowOverhead: Int { 256 }

    /// Leaves a margin below the server's limit of 960 KiB for a batch.
    private var byteCountMax: Int = 800 << 10
    private var rowsMax: Int
    private var inFlightMax: Int
    private var isHalved: Bool = false
    private let stopsAtRefusal: Bool
    private let write: Write
    private var batch: Batch = Batch()
    private var inFlight: [(keys: Set<Int>, task: Task<[Response], Never>)] = []
    private var responses: [Response] = []
    /// Whether further rows are dropped. They get no response.
    package private(set) var isStopped: Bool = false

    /// - Parameter write: makes one request, including any retries.
    package init(rowsMax: Int, inFlightMax: Int, stopsAtRefusal: Bool, write: @escaping Write) {
        precondition(rowsMax > 0 && inFlightMax > 0)
        self.rowsMax = rowsMax
        self.inFlightMax = inFlightMax
        self.stopsAtRefusal = stopsAtRefusal
        self.write = write
    }

    /// - Parameters:
    ///   - keyHash: is equal for rows that must keep their order. A collision only delays a batch.
    ///   - byteCount: the size of the row's key and value.
    package mutating func add(_ row: Row, keyHash: Int, byteCount: Int) async {
        let size: Int = byteCount + Self.rowOverhead
        if batch.rows.count >= rowsMax || batch.byteCount + size > byteCountMax {
            await flush()
        }
        batch.rows.append(row)
        batch.keys.insert(keyHash)
        batch.byteCount += size
    }

    /// Sends later rows in twice as many batches of half the size. Only the first call has effect.
    package mutating func halveBatches() {
        guard rowsMax > 1, !exchange(&isHalved, with: true) else { return }
        rowsMax /= 2
        byteCountMax /= 2
        inFlightMax *= 2
    }

    /// Ends the current batch, and returns once it is in flight.
    package mutating func flush() async {
        if batch.rows.isEmpty { return }
        let full: Batch = exchange(&batch, with: Batch())
        while inFlight.count >= inFlightMax
            || inFlight.contains(where: { !$0.keys.isDisjoint(with: full.keys) })
        {
            await awaitOldest()
        }
        if isStopped { return }
        let task = Task { [rows = full.rows, stopsAtRefusal, write] in
            await Self.send(rows, stopsAtRefusal: stopsAtRefusal, with: write)
        }
        if Task.isCancelled { task.cancel() }
        inFlight.append((full.keys, task))
    }

    /// Sends the last batch, and returns once nothing is in flight.
    package mutating func finish() async {
        await flush()
        while !inFlight.isEmpty { await awaitOldest() }
    }

    /// Removes the responses that have been collected so far, in the order of their rows.
    package mutating func takeResponses() -> [Response] { exchange(&responses, with: []) }

    private mutating func awaitOldest() async {
        let task: Task<[Response], Never> = inFlight.removeFirst().task
        let received: [Response] = await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
        responses += received
        switch received.last?.outcome {
        case .failed?: isStopped = true
        case .refused?: isStopped = isStopped || stopsAtRefusal
        case .written?, nil: break
        }
    }

    /// Halves a refused request until it fits the server's limits or is only the row at fault.
    private static func send(_ rows: [Row], stopsAtRefusal: Bool, with write: Write) async
        -> [Response]
    {
        var responses: [Response] = []
        var rest: ArraySlice<Row> = rows[...]
        var size: Int = rows.count
        // Requests grow again only after a bad row, because a limit would refuse them every time.
        var isGrowing: Bool = false
        while !rest.isEmpty {
            let part: ArraySlice<Row> = rest.prefix(size)
            let outcome: Outcome = await write(part)
            if case .refused = outcome, part.count > 1 {
                size = part.count / 2
                isGrowing = false
                continue
            }
            responses.append(Response(rows: part, outcome: outcome))
            rest = rest.dropFirst(part.count)
            switch outcome {
            case .written: size = isGrowing ? 2 * part.count : size
            case .refused where !stopsAtRefusal: isGrowing = true
            case .refused, .failed: return responses
            }
        }
        return responses
    }
}
