// SPDX-License-Identifier: Apache-2.0

import CRdKafka
import MeshBridgeCore

/// Reads a topic's metadata and partitions without a consumer group.
final class KafkaTopicReader {
    private static let timeoutMs: Int32 = 15_000
    private static let defaults = [
        ("enable.partition.eof", "true"), ("fetch.wait.max.ms", "10"),
        ("auto.offset.reset", "earliest"), ("queued.max.messages.kbytes", "16384"),
        ("enable.auto.commit", "false"), ("enable.auto.offset.store", "false"),
        // Another producer's open transaction would hide all later records.
        ("isolation.level", "read_uncommitted"),
    ]

    private let name: String
    private let client: KafkaClient
    private let topic: OpaquePointer

    init(_ name: String, settings: KafkaSettings) throws {
        let client = try KafkaClient(
            RD_KAFKA_CONSUMER, settings: settings.removingOption("allow.auto.create.topics"),
            defaults: Self.defaults)
        guard let topic = rd_kafka_topic_new(client.handle, name, nil) else {
            throw BridgeError("Kafka: '\(name)' is not a valid topic")
        }
        (self.name, self.client, self.topic) = (name, client, topic)
    }

    deinit { rd_kafka_topic_destroy(topic) }

    /// Zero if the topic does not exist.
    func partitionCount() throws -> Int32 {
        var metadata: UnsafePointer<rd_kafka_metadata>?
        try check(rd_kafka_metadata(client.handle, 0, topic, &metadata, Self.timeoutMs))
        defer { rd_kafka_metadata_destroy(metadata) }
        guard let cluster = metadata?.pointee, cluster.topic_cnt > 0,
            cluster.topics.pointee.err != RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART
        else { return 0 }
        try check(cluster.topics.pointee.err)
        return max(0, cluster.topics.pointee.partition_cnt)
    }

    /// Visits the records that the partition holds now, in order.
    func read(partition: Int32, visit: (_ key: [UInt8], _ value: UnsafeRawBufferPointer) -> Void)
        throws
    {
        var (next, end): (Int64, Int64) = (0, 0)
        try check(
            rd_kafka_query_watermark_offsets(
                client.handle, name, partition, &next, &end, Self.timeoutMs))
        guard next < end else { return }
        if rd_kafka_consume_start(topic, partition, next) != 0 { try check(rd_kafka_last_error()) }
        defer { rd_kafka_consume_stop(topic, partition) }
        while next < end {
            try Task.checkCancellation()
            guard let handle = rd_kafka_consume(topic, partition, Self.timeoutMs) else {
                return try check(RD_KAFKA_RESP_ERR__TIMED_OUT)
            }
            defer { rd_kafka_message_destroy(handle) }
            let record = handle.pointee
            if record.err == RD_KAFKA_RESP_ERR__PARTITION_EOF { return }
            try check(record.err)
            visit(
                Array(UnsafeRawBufferPointer(start: record.key, count: record.key_len)),
                UnsafeRawBufferPointer(start: record.payload, count: record.len))
            next = record.offset &+ 1
        }
    }

    private func check(_ status: rd_kafka_resp_err_t) throws {
        guard status != RD_KAFKA_RESP_ERR_NO_ERROR else { return }
        throw BridgeError("Kafka: cannot read the topic '\(name)': \(KafkaClient.text(of: status))")
    }
}
