// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Writes one source's messages to the mesh, and acknowledges them once they are durable.
struct SourceRunner: Sendable {
    private let source: any Source
    private let settings: SourceSettings
    private let eventSource: String
    private let mesh: MeshSession
    private let monitor: Monitor
    private let writer: MessageWriter
    private let deadLetters: DeadLetters<Message>

    init(
        _ source: any Source, settings: SourceSettings, identity: BridgeIdentity, mesh: MeshSession,
        monitor: Monitor
    ) {
        self.source = source
        self.settings = settings
        self.mesh = mesh
        self.monitor = monitor
        eventSource = identity.eventSource
        writer = MessageWriter(
            mesh: mesh, monitor: monitor, origin: identity.origin(of: settings.name),
            ack: settings.ack)
        deadLetters = DeadLetters(mesh: mesh, monitor: monitor, ack: settings.ack)
    }

    func run() async throws {
        try await monitor.retrying {
            do { try await attempt() } catch {
                await source.close()
                throw error
            }
        }
    }

    private func attempt() async throws {
        try await mesh.require([settings.mapping.namespace.constant].compactMap(\.self))
        try await deadLetters.load()
        try await source.open()
        var behindSince: ContinuousClock.Instant?
        while true {
            try Task.checkCancellation()
            let received = try await source.receive()
            if !received.messages.isEmpty {
                let since = behindSince ?? .now
                let total = UInt64(received.messages.count) &+ received.waiting
                monitor.setLag(events: total, age: .now - since)
                try await store(received.messages)
                try await source.acknowledge()
                behindSince = since
            }
            if received.waiting == 0 { behindSince = nil }
            monitor.setLag(events: received.waiting, age: behindSince.map { .now - $0 })
            monitor.markRunning(events: received.messages.count)
            try await deadLetters.serveRequests { try await replay($0) }
        }
    }

    /// Messages for one key share a lane, which keeps their order.
    private func store(_ messages: [Message]) async throws {
        var lanes: [UInt: [(Message, MappedWrite)]] = [:]
        var refused: [(Message, String)] = []
        for message in messages {
            do {
                guard let write = try settings.mapping.write(for: message, ownSource: eventSource)
                else { continue }
                let lane = write.key.hashValue.magnitude % UInt(settings.concurrency)
                lanes[lane, default: []].append((message, write))
            } catch { refused.append((message, error.description)) }
        }
        try await withThrowingTaskGroup(of: [(Message, String)].self) { group in
            for lane in lanes.values {
                group.addTask {
                    var refused: [(Message, String)] = []
                    for (message, write) in lane {
                        if let reason = try await writer.write(write) {
                            refused.append((message, reason))
                        }
                    }
                    return refused
                }
            }
            for try await more in group { refused += more }
        }
        for (message, reason) in refused {
            try await deadLetters.add(
                message, id: message.fingerprint, subject: message.topic, reason: reason)
        }
    }

    private func replay(_ message: Message) async throws -> String? {
        let write: MappedWrite?
        do { write = try settings.mapping.write(for: message, ownSource: eventSource) } catch {
            return error.description
        }
        guard let write else { return nil }
        return try await writer.write(write)
    }
}
