// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Receives one source's messages, and acknowledges them once they are durable.
struct SourceRunner: Sendable {
    private static let pauseInterval = Duration.seconds(1)

    private let source: any Source
    private let settings: SourceSettings
    private let mesh: MeshSession
    private let monitor: Monitor
    private let mapper: MessageMapper
    private let letters: DeadLetters<Message>
    /// Nil for a broker.
    private let rows: RowLedger?

    init(
        _ source: any Source, settings: SourceSettings, identity: BridgeIdentity, mesh: MeshSession,
        monitor: Monitor
    ) {
        let mapper = MessageMapper(
            readsRows: source is any RowSource, mapping: settings.mapping, identity: identity)
        (self.source, self.settings, self.mapper) = (source, settings, mapper)
        (self.mesh, self.monitor) = (mesh, monitor)
        letters = DeadLetters(mesh: mesh, monitor: monitor, ack: settings.ack) { message in
            mapper.address(of: message).map { DeadLetterChange(to: $0) }
        }
        rows =
            mapper.readsRows
            ? RowLedger(
                mapper: mapper, letters: letters, mesh: mesh, monitor: monitor, ack: settings.ack)
            : nil
    }

    func run() async throws {
        let fence = SourceFence(mesh: mesh, monitor: monitor)
        let writer = MessageWriter(
            mesh: mesh, monitor: monitor, fence: fence, source: settings.name,
            origin: mapper.identity.origin(of: settings.name),
            ack: settings.ack, concurrency: settings.concurrency, writesRows: mapper.readsRows)
        var driver = IntakeDriver(
            mapper: mapper, writer: writer, letters: letters, rows: rows, monitor: monitor)
        try await monitor.retrying {
            try await mesh.requireWriteAccess(for: settings.mapping)
            try await letters.load()
            do {
                try await source.open()
                try await fence.claim(for: source)
                try await rows?.load()
                monitor.markConnected()
                try await consume(SourceConnection(source, fence: fence), with: &driver)
            } catch {
                await source.close()
                throw error
            }
        }
    }

    private func consume(_ connection: SourceConnection, with driver: inout IntakeDriver)
        async throws
    {
        var behindSince: ContinuousClock.Instant?
        while true {
            try Task.checkCancellation()
            if await letters.isDue {
                try await connection.keepingAlive { try await driver.serveRequests() }
            }
            if monitor.isPaused {
                try await source.keepAlive()
                try await Task.sleep(for: Self.pauseInterval)
                continue
            }
            if let table = source as? any RowSource, await rows?.isSnapshotDue() == true {
                await table.requestSnapshot()
            }
            let received = try await source.receive()
            if !received.messages.isEmpty {
                let since = behindSince ?? .now
                let total = UInt64(received.messages.count) &+ received.waiting
                monitor.setLag(events: total, age: .now - since)
                behindSince = since
            }
            try await connection.keepingAlive { try await driver.store(received, from: connection) }
            if !received.messages.isEmpty { try await source.acknowledge() }
            if received.waiting == 0 { behindSince = nil }
            monitor.setLag(events: received.waiting, age: behindSince.map { .now - $0 })
            monitor.markRunning(received.evidence, events: received.messages.count)
        }
    }
}
