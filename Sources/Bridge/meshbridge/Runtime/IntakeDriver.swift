// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// Performs the I/O for an `IntakeQueue`: it writes a source's messages to the mesh or stores them
/// as dead letters. It retries failed writes without reconnecting to the broker.
struct IntakeDriver {
    private static let pollInterval = Duration.milliseconds(100)
    private static let fullRetryInterval = Duration.seconds(1)
    /// Sleeping this long gives a dead letter a later timestamp than the preceding write.
    private static let clockTick = Duration.milliseconds(1)

    private var intake: IntakeQueue
    private var matches: FilterMatches = FilterMatches()
    private let mapper: MessageMapper
    private let writer: MessageWriter
    private let letters: DeadLetters<Message>
    /// Nil for a broker.
    private let rows: RowLedger?
    private let monitor: Monitor

    init(
        mapper: MessageMapper, writer: MessageWriter, letters: DeadLetters<Message>,
        rows: RowLedger?, monitor: Monitor
    ) {
        intake = IntakeQueue(holdsRows: mapper.readsRows)
        self.rows = rows
        (self.mapper, self.writer, self.letters, self.monitor) = (mapper, writer, letters, monitor)
    }

    /// Returns once every message, and any report of lost data (a gap), is durable.
    mutating func store(_ received: Received, from connection: SourceConnection) async throws {
        if let gap = received.gap {
            // Retry even after losing the source's lock to a standby bridge, because that bridge
            // would not report this gap.
            try await monitor.retrying { try await monitor.reportGap(gap) }
        }
        if received.beginsSnapshot {
            try await retrying(connection) {
                try await rows?.reset(missing: received.missingShards)
            }
        }
        // A source that reads table rows has filtered them already, and counts its own matches.
        if !mapper.readsRows {
            matches.record(
                received.messages, mapping: mapper.mapping, ownSource: mapper.identity.eventSource)
            monitor.setWarning("no_match", matches.warning(for: mapper.mapping))
        }
        intake.load(received.messages, mapping: mapper.write)
        await omitUnreachableRows()
        defer { monitor.setBlocking(nil, subject: nil) }
        let batchID = UUID().uuidString
        var backoff = Backoff()
        while let step = intake.next() {
            try await waitForOperator(connection)
            switch step {
            case .write(let groups):
                guard let error = try await write(groups, batchID: batchID, connection: connection)
                else { continue }
                let pending: [MappedWrite] = intake.pending.map(\.write)
                try await retrying(connection) {
                    try await rows?.omitMissingShards(blocking: pending)
                }
                if await omitUnreachableRows() { continue }
                try await backOff(&backoff, after: error, connection: connection)
            case .storeLetter(let message, let reason):
                try await storeLetter(message, reason: reason, connection: connection)
            case .pause(let reason, let delay):
                intake.proceed(after: try await pause(reason, for: delay, connection: connection))
            }
        }
        try await settleRows(received.messages, connection: connection)
    }

    /// Replays or discards dead letters on request. Unless the lock is lost, a failure only sets a
    /// warning, because it is no reason to reconnect or to delay messages.
    func serveRequests() async throws {
        guard await letters.isDue else { return }
        do {
            try await MessageReplayer(mapper: mapper, writer: writer, letters: letters)
                .serveRequests()
            monitor.setWarning("letter_requests", nil)
        } catch {
            try Task.checkCancellation()
            writer.fence.observe(error)
            try writer.fence.requireCurrent()
            monitor.setWarning("letter_requests", "cannot serve dead letters: \(describe(error))")
        }
    }

    /// Returns the error of the first request that failed, if any.
    private mutating func write(
        _ groups: [[IntakeQueue.Pending]], batchID: String, connection: SourceConnection
    ) async throws -> (any Error)? {
        let responses: [MessageWriter.Sender.Response] = await writer.write(
            groups, batchID: batchID)
        let records: [RecordAddress] = responses.flatMap { response -> [RecordAddress] in
            guard case .written = response.outcome else { return [] }
            return response.rows.map { mapper.address(of: $0.write) }
        }
        try await retrying(connection) { try await letters.supersede(records) }
        var failure: (any Error)?
        for response in responses {
            let positions: [Int] = response.rows.map(\.position)
            switch response.outcome {
            case .written: for position in positions { intake.record(.written, at: position) }
            case .refused(let reason):
                for position in positions { intake.record(.refused("\(reason)"), at: position) }
            case .failed(let error):
                intake.recordFailure(at: positions)
                failure = failure ?? error
            }
        }
        return failure
    }

    /// Returns whether the batch had pending rows for an unavailable shard.
    @discardableResult
    private mutating func omitUnreachableRows() async -> Bool {
        guard let omitted = await rows?.omitted, !omitted.shards.isEmpty else { return false }
        let ownSite: String = mapper.identity.site
        return intake.omit { omitted.covers($0, ownSite: ownSite) }
    }

    private func settleRows(_ batch: [Message], connection: SourceConnection) async throws {
        guard let rows, !batch.isEmpty else { return }
        if !intake.refusedRows.isEmpty {
            // If the rows are not at fault, this throws, and the source later reads them again.
            try await writer.mesh.requireWriteAccess(for: mapper.mapping)
            try await Task.sleep(for: Self.clockTick)
        }
        try await connection.requireLock()
        try await retrying(connection) {
            try await rows.settle(batch, refusals: intake.refusedRows)
        }
    }

    private mutating func storeLetter(
        _ message: Message, reason: String, connection: SourceConnection
    ) async throws {
        let id = message.fingerprint
        let isNew = await !letters.contains(id)
        monitor.setBlocking(nil, subject: nil)
        defer { monitor.endPause() }
        try await Task.sleep(for: Self.clockTick)
        try await retrying(connection) {
            while true {
                do {
                    return try await letters.add(
                        message, id: id, subject: message.topic, reason: reason)
                } catch let full as DeadLettersFull { monitor.pause(full.description) }
                try await Task.sleep(for: Self.fullRetryInterval)
                try await waitForOperator(connection)
                try await serveRequests()
            }
        }
        intake.recordLetter(isNew: isNew)
    }

    private func pause(_ reason: String, for delay: Duration?, connection: SourceConnection)
        async throws -> IntakeQueue.WakeReason
    {
        reportBlocking()
        monitor.pause(reason)
        monitor.markWaiting(reason)
        defer { monitor.endPause() }
        let start = ContinuousClock.now
        while true {
            try await Task.sleep(for: Self.pollInterval)
            try await connection.requireLock()
            if monitor.takeSkip() { return .skipped }
            if !monitor.isPaused { return .resumed }
            if let delay, .now > start + delay, !monitor.isPausedByOperator { return .timedOut }
            try await serveRequests()
        }
    }

    private mutating func backOff(
        _ backoff: inout Backoff, after error: any Error, connection: SourceConnection
    ) async throws {
        try await connection.requireLock()
        reportBlocking()
        monitor.markFailed(error)
        let end = ContinuousClock.now + backoff.next(jitter: .random(in: 0...1))
        while monitor.isPausedByOperator || .now < end {
            try await Task.sleep(for: Self.pollInterval)
            try await connection.requireLock()
            if monitor.takeSkip() { return intake.proceed(after: .skipped) }
        }
    }

    private func waitForOperator(_ connection: SourceConnection) async throws {
        try await connection.requireLock()
        while monitor.isPausedByOperator {
            try await serveRequests()
            try await Task.sleep(for: Self.pollInterval)
            try await connection.requireLock()
        }
    }

    private func retrying(_ connection: SourceConnection, _ work: () async throws -> Void)
        async throws
    {
        var backoff = Backoff()
        while true {
            do { return try await work() } catch {
                try await connection.requireLock()
                monitor.markFailed(error)
            }
            try await Task.sleep(for: backoff.next(jitter: .random(in: 0...1)))
            try await waitForOperator(connection)
        }
    }

    private func reportBlocking() {
        monitor.setBlocking(intake.blocking?.fingerprint, subject: intake.blocking?.topic)
    }
}
