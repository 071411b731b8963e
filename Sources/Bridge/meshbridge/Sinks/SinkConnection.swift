// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Opens a sink on demand, closes it after an error, and reports any data loss that it detects.
actor SinkConnection {
    private static let keepAliveInterval = Duration.milliseconds(750)

    private let sink: any Sink
    private let monitor: Monitor
    private var isOpen = false
    private var nextKeepAlive = ContinuousClock.now
    private var unreportedGap: DataGap?

    /// Whether the target stores the feed position, so that each new connection must load it.
    nonisolated var isCheckpointing: Bool { sink is any CheckpointingSink }
    var window: SendWindow { get async { await sink.window } }

    init(_ sink: any Sink, monitor: Monitor) {
        self.sink = sink
        self.monitor = monitor
    }

    func open() async throws {
        guard !isOpen else { return }
        try await reportGap()
        isOpen = true
        try await closingOnError { try await sink.open() }
        monitor.markConnected()
        monitor.setWarning("settings", await sink.warning)
    }

    func close() async {
        if exchange(&isOpen, with: false) { await sink.close() }
    }

    /// Opens the sink if necessary, and sends at most one keep-alive per `keepAliveInterval`.
    func keepAlive() async throws {
        try await open()
        guard ContinuousClock.now >= nextKeepAlive else { return }
        nextKeepAlive = .now + Self.keepAliveInterval
        try await closingOnError { try await sink.keepAlive() }
    }

    /// Returns the outcomes, and the error that closed the connection, if any.
    ///
    /// Record keys can be personal data, so they are redacted from errors. A refusal keeps its key,
    /// because it goes into a dead letter, which is removed if the record is erased.
    func send(_ deliveries: [Delivery]) async -> (report: SendReport, failure: (any Error)?) {
        var report = SendReport(count: deliveries.count)
        var failure: (any Error)?
        do {
            try await open()
            try await closingOnError { try await sink.send(deliveries, report: &report) }
            monitor.setWarning("settings", await sink.warning)
        } catch { failure = Self.redactingKeys(of: deliveries, in: error) }
        report.redactKeys(of: deliveries)
        return (report, failure)
    }

    private static func redactingKeys(of deliveries: [Delivery], in error: any Error) -> any Error {
        if error is Standby || error is CancellationError || error.isTargetOutage { return error }
        let text: String = describe(error)
        let redacted: String = deliveries.reduce(text) { KeyRedaction($1.event).applied(to: $0) }
        return redacted == text ? error : BridgeError(redacted)
    }

    func loadProgress() async throws -> FeedProgress? {
        try await closingOnError { try await (sink as? any CheckpointingSink)?.loadProgress() }
    }

    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) async throws {
        guard let sink = sink as? any CheckpointingSink else { return }
        try await closingOnError { try await sink.commit(update, of: progress) }
    }

    func releaseLocks() async throws {
        guard let sink = sink as? any CheckpointingSink else { return }
        try await closingOnError { try await sink.releaseLocks() }
    }

    private func closingOnError<Value: Sendable>(_ call: () async throws -> Value) async throws
        -> Value
    {
        do { return try await call() } catch {
            await close()
            if let gap = error as? DataGap { unreportedGap = gap }
            try await reportGap()
            throw error
        }
    }

    private func reportGap() async throws {
        guard let gap = unreportedGap else { return }
        try await monitor.reportGap(gap.description)
        unreportedGap = nil
    }
}

extension Error {
    var isTargetOutage: Bool { (self as? BridgeError)?.isOutage == true }
}
