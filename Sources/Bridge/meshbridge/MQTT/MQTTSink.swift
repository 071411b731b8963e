// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import NIOCore

/// Publishes change feed events over MQTT. When records are erased (permanently removed) from the
/// mesh, it also clears their retained messages.
actor MQTTSink: Sink {
    private let client: MQTTClient
    private let settings: MQTTPublishing
    private let namespaceCount: Int
    private let encoder: CloudEventEncoder
    private let publisher: MQTTPublisher
    private var connection: MQTTConnection?

    init(
        _ client: MQTTClient, settings: MQTTPublishing, namespaceCount: Int,
        encoder: CloudEventEncoder
    ) {
        self.client = client
        self.settings = settings
        self.namespaceCount = namespaceCount
        self.encoder = encoder
        publisher = MQTTPublisher(settings)
    }

    var window: SendWindow { settings.window }

    func check() async throws {
        let connection = try await MQTTConnection.forCheck(client.settings)
        defer { connection.close() }
        try requireSupport(connection.limits)
    }

    func open() async throws {
        connection = try await client.connect(session: nil)
        try requireSupport(connection.requireOpen().limits)
    }

    func keepAlive() async throws {
        let connection = try connection.requireOpen()
        _ = try await client.recordingDisconnects {
            try await connection.receiveAndAcknowledge(within: .zero)
        }
    }

    func close() { connection.take()?.close() }

    private func requireSupport(_ limits: MQTTLimits) throws {
        if settings.retains, !limits.supportsRetain {
            throw BridgeError("MQTT: the broker has no retained messages; remove 'retain'")
        }
    }

    func send(_ deliveries: [Delivery], report: inout SendReport) async throws {
        let connection = try connection.requireOpen()
        for run in deliveries.runsBetweenErasures(countMax: .max) {
            let first = run[run.startIndex]
            if settings.retains, first.event.type == .erasure {
                report.outcomes[run.startIndex] = try await erase(first, on: connection)
            } else {
                try await publisher.publish(
                    run.map(publication), on: connection, outcomes: &report.outcomes[run.indices])
            }
            guard report.outcomes[run.indices].allSatisfy({ $0 == .confirmed }) else { return }
        }
    }

    private func publication(of delivery: Delivery) -> MQTTPublisher.Publication {
        .event(
            encoder.encode(delivery), topic: settings.topic.destination(of: delivery.event),
            retains: settings.retains && delivery.event.type == .change)
    }

    /// Publishes an erasure and clears its topics, subscribing to find them if they are unknown.
    private func erase(_ delivery: Delivery, on connection: MQTTConnection) async throws
        -> DeliveryOutcome?
    {
        let (event, route) = (delivery.event, settings.topic)
        if event.key != nil, route.identifiesRecord(of: event, namespaces: namespaceCount) {
            return try await publish(
                [publication(of: delivery), .clearing(topic: route.destination(of: event))],
                on: connection)
        }
        guard let erasure = PublishedErasure(delivery, encoder: encoder) else {
            return try await publish([publication(of: delivery)], on: connection)
        }
        let packet: [UInt8]
        do {
            packet = try publisher.packet(for: publication(of: delivery), id: 1, on: connection)
        } catch { return .refused(error.description) }
        let filter = route.filter(for: event)
        let subscribeID = UInt16(MQTTPublisher.inFlightMax + 1)  // Publications use the lower ids.
        connection.send(connection.requests.subscribe(to: [filter], id: subscribeID) + packet)
        var search = RetainedSearch(erasure, event: encoder.encode(delivery))
        // Only the time spent waiting counts, so that a stalled process does not end the search.
        let poll = Duration.milliseconds(100)
        var silence = Duration.zero
        while silence < search.timeout {
            try Task.checkCancellation()
            let began = ContinuousClock.now
            let packets = try await connection.receiveAndAcknowledge(within: TimeAmount(poll))
            silence += min(poll, .now - began)
            for received in packets {
                let belongsToSearch = search.add(received)
                if belongsToSearch { silence = .zero }
            }
        }
        guard let outcome = search.outcome else {
            throw BridgeError("MQTT: timed out waiting for the broker")
        }
        connection.send(connection.requests.unsubscribe(from: filter, id: subscribeID + 1))
        let cleared = try await publish(search.topics.map { .clearing(topic: $0) }, on: connection)
        return cleared == .confirmed ? outcome : cleared
    }

    /// Returns `.confirmed` if all are confirmed, or else the first other outcome (nil if unsent).
    private func publish(_ publications: [MQTTPublisher.Publication], on connection: MQTTConnection)
        async throws -> DeliveryOutcome?
    {
        var outcomes = SendReport(count: publications.count).outcomes[...]
        try await publisher.publish(publications, on: connection, outcomes: &outcomes)
        return outcomes.first { $0 != .confirmed } ?? .some(.confirmed)
    }
}
