// SPDX-License-Identifier: Apache-2.0

import CRdKafka
import MeshBridgeCore

/// Consumes Kafka topics in a consumer group, and commits offsets only in `acknowledge`.
actor KafkaSource: Source {
    private static let defaults = [
        ("enable.auto.commit", "false"), ("auto.offset.reset", "earliest"),
        ("queued.max.messages.kbytes", "4096"), ("queued.min.messages", "10000"),
    ]

    private let executor = BlockingExecutor("kafka-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: KafkaSettings
    private let topics: [String]
    private let group: String
    private var client: KafkaClient?
    private var lagByPartition: [String: UInt64] = [:]

    init(_ settings: KafkaSettings, topics: [String], group: String) {
        (self.settings, self.topics, self.group) = (settings, topics, group)
    }

    func check() throws {
        let permissions = KafkaPermissions(settings)
        // A name that starts with ^ is a regular expression.
        let names = topics.filter { !$0.hasPrefix("^") }
        for name in names { try permissions.checkTopic(name) }
        try permissions.checkGroup(group, reading: names.first)
    }

    func close() { (client, lagByPartition) = (nil, [:]) }

    func open() throws {
        let client = try KafkaClient(
            RD_KAFKA_CONSUMER, settings: settings, defaults: Self.defaults + [("group.id", group)])
        let list = rd_kafka_topic_partition_list_new(Int32(topics.count))
        defer { rd_kafka_topic_partition_list_destroy(list) }
        for topic in topics { rd_kafka_topic_partition_list_add(list, topic, -1) }
        try KafkaClient.check(rd_kafka_subscribe(client.handle, list))
        self.client = client
    }

    /// Asks for no records, which counts as a poll for `max.poll.interval.ms`.
    func keepAlive() throws {
        let client = try client.requireOpen()
        try client.poll(milliseconds: 0)
        let queue = rd_kafka_queue_get_consumer(client.handle)
        defer { rd_kafka_queue_destroy(queue) }
        var unused: UnsafeMutablePointer<rd_kafka_message_t>?
        rd_kafka_consume_batch_queue(queue, 0, &unused, 0)
    }

    func receive() throws -> Received {
        let client = try client.requireOpen()
        var (received, count) = (Received(), 0)
        while !received.isFull, count < Received.countMax,
            let record = rd_kafka_consumer_poll(client.handle, count == 0 ? 1000 : 0)
        {
            defer { rd_kafka_message_destroy(record) }
            guard record.pointee.err == RD_KAFKA_RESP_ERR_NO_ERROR else {
                throw BridgeError("Kafka: \(String(cString: rd_kafka_message_errstr(record)))")
            }
            let message = Message(kafka: record)
            count += 1
            // Skip a sink's tombstone: it only serves compaction, and its event is separate.
            if message.body != nil || message.headers[KafkaSink.tombstoneHeader] == nil {
                received.messages.append(message)
            }
            let (partition, offset) = (record.pointee.partition, record.pointee.offset)
            var (low, high): (Int64, Int64) = (0, 0)
            rd_kafka_get_watermark_offsets(client.handle, message.topic, partition, &low, &high)
            lagByPartition["\(message.topic) \(partition)"] = UInt64(clamping: high &- offset &- 1)
        }
        try client.poll(milliseconds: 0)
        received.gap = client.offsetReset.take().map {
            "Kafka: the group's offset no longer exists, so messages may be lost: \($0)"
        }
        if count == 0 { lagByPartition = [:] }
        if count > 0, received.messages.isEmpty, received.gap == nil { try acknowledge() }
        received.waiting = lagByPartition.values.reduce(0, &+)
        return received
    }

    func acknowledge() throws {
        let status = try client.requireOpen().commit()
        // A rebalance took the partitions. Their next owner receives the messages again.
        let rebalances = [RD_KAFKA_RESP_ERR__NO_OFFSET, RD_KAFKA_RESP_ERR_REBALANCE_IN_PROGRESS]
        if !rebalances.contains(status) { try KafkaClient.check(status) }
    }
}

extension Message {
    fileprivate init(kafka handle: UnsafeMutablePointer<rd_kafka_message_t>) {
        let record = handle.pointee
        self.init(
            topic: String(cString: rd_kafka_topic_name(record.rkt)),
            body: record.payload.map { UnsafeRawBufferPointer(start: $0, count: record.len) })
        key = record.key.map { Array(UnsafeRawBufferPointer(start: $0, count: record.key_len)) }
        // The timestamp keeps ids unique if the topic is deleted and created again.
        let time = rd_kafka_message_timestamp(handle, nil)
        id = "\(time)-\(topic)-\(record.partition)-\(record.offset)"
        var all: OpaquePointer?
        guard rd_kafka_message_headers(handle, &all) == RD_KAFKA_RESP_ERR_NO_ERROR else { return }
        for index in 0..<rd_kafka_header_cnt(all) {
            var (name, value, size) = (UnsafePointer<CChar>?.none, UnsafeRawPointer?.none, 0)
            rd_kafka_header_get_all(all, index, &name, &value, &size)
            guard let name = String(nullable: name), let value else { continue }
            headers[name.lowercased()] = String(
                validating: UnsafeRawBufferPointer(start: value, count: size), as: UTF8.self)
        }
        contentType = headers["content-type"]
    }
}
