// SPDX-License-Identifier: Apache-2.0

import CRdKafka
import MeshBridgeCore
import MeshClient

/// Produces with an idempotent producer, which waits for all in-sync replicas.
actor KafkaSink: Sink {
    private static let defaults = [
        ("enable.idempotence", "true"), ("acks", "all"), ("linger.ms", "2"),
        ("message.timeout.ms", "30000"), ("partitioner", "murmur2_random"),
    ]
    private static let refusals = [
        RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE, RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE,
        RD_KAFKA_RESP_ERR_INVALID_RECORD,
    ]

    private let executor = BlockingExecutor("kafka-sink")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: KafkaSettings
    private let topic: Route
    private let encoder: CloudEventEncoder
    private var client: KafkaClient?

    init(_ settings: KafkaSettings, topic: Route, encoder: CloudEventEncoder) {
        self.settings = settings
        self.topic = topic
        self.encoder = encoder
    }

    func check() throws {
        try open()
        close()
    }

    func open() throws {
        client = try KafkaClient(RD_KAFKA_PRODUCER, settings: settings, defaults: Self.defaults)
    }

    func keepAlive() throws { try client.orClosed().poll(milliseconds: 0) }
    func close() { client = nil }

    func write(_ deliveries: [Delivery]) throws -> [Rejection] {
        guard let first = try produce(deliveries).min(by: { $0.index < $1.index }) else {
            return []
        }
        // A broker refuses a whole record batch for one record. Repeat the rest singly, which
        // finds the culprits and ends with each key's latest state.
        return try deliveries[first.index...].compactMap { delivery in
            try produce([delivery]).first.map {
                Rejection(delivery, reason: "Kafka: \(KafkaClient.text(of: $0.status))")
            }
        }
    }

    /// Waits for all delivery reports, and returns the refusals.
    private func produce(_ deliveries: [Delivery]) throws -> [(
        index: Int, status: rd_kafka_resp_err_t
    )] {
        let client = try client.orClosed()
        var failures: [(index: Int, status: rd_kafka_resp_err_t)] = []
        var pending = deliveries.count
        func report(_ index: Int, _ status: rd_kafka_resp_err_t) {
            pending -= 1
            if status != RD_KAFKA_RESP_ERR_NO_ERROR { failures.append((index, status)) }
        }
        for (index, delivery) in deliveries.enumerated() {
            let (key, body) = (delivery.partitionKey, encoder.encode(delivery))
            let status = rd_kafka_produce_tagged(
                client.handle, topic.destination(of: delivery.event), key, key.utf8.count, body,
                body.count, CloudEventEncoder.contentType, index)
            if status != RD_KAFKA_RESP_ERR_NO_ERROR { report(index, status) }
        }
        while pending > 0 {
            try Task.checkCancellation()
            try client.poll(milliseconds: 500, report: report)
        }
        for (_, status) in failures where !Self.refusals.contains(status) {
            try KafkaClient.check(status)
        }
        return failures
    }
}
