// SPDX-License-Identifier: Apache-2.0

import CRdKafka
import MeshBridgeCore
import MeshClient

/// Publishes events to Kafka with an idempotent producer, which waits for all in-sync replicas.
actor KafkaSink: Sink {
    /// Marks a sink's tombstone. The value is the id of the event that caused it.
    static let tombstoneHeader = "holdfast-tombstone"

    private static let partitionByKey: Int32 = -1
    private static let defaults = [
        ("enable.idempotence", "true"), ("acks", "all"), ("linger.ms", "2"),
        ("message.timeout.ms", "30000"), ("partitioner", "murmur2_random"),
        // Otherwise later records overtake a failed record batch.
        ("enable.gapless.guarantee", "true"),
    ]
    private static let refusals = [
        RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE, RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE,
        RD_KAFKA_RESP_ERR_INVALID_RECORD,
    ]

    private let executor = BlockingExecutor("kafka-sink")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: KafkaSettings
    private let topic: Route
    private let namespaces: [String]
    private let encoder: CloudEventEncoder
    private var client: KafkaClient?
    /// The ids of the deliveries in a refused batch. Each is resent alone to find the invalid one.
    private var suspects: Set<String> = []

    init(_ settings: KafkaSettings, topic: Route, namespaces: [String], encoder: CloudEventEncoder)
    {
        self.settings = settings
        self.topic = topic
        self.namespaces = namespaces
        self.encoder = encoder
    }

    var window: SendWindow { .batch }

    func check() throws {
        try open()
        close()
        let permissions = KafkaPermissions(settings)
        // The topics are known in advance only if their names depend on nothing but the namespace.
        guard topic.template.variables.allSatisfy({ $0 == .namespace }) else { return }
        let topics = namespaces.map { namespace in topic.template.render { _ in namespace } }
        for name in Set(topics).sorted() { try permissions.checkTopic(name) }
    }

    func open() throws {
        client = try KafkaClient(RD_KAFKA_PRODUCER, settings: settings, defaults: Self.defaults)
    }

    func keepAlive() throws { try client.requireOpen().poll(milliseconds: 0) }
    func close() { client = nil }

    func send(_ deliveries: [Delivery], report: inout SendReport) throws {
        var rest = deliveries[...]
        while !rest.isEmpty {
            // Erased keys need tombstones. Consecutive erasures share one scan of the topic, which
            // must see all earlier records.
            let erasures = rest.prefix(while: needsSearch)
            try removeKeys(erasedBy: erasures.compactMap { PublishedErasure($0, encoder: encoder) })
            let run = erasures.isEmpty ? rest.prefix { !needsSearch($0) } : erasures
            let lastSuspect: Int? = run.lastIndex { suspects.contains($0.id) }
            let sentAlone = run.startIndex..<(lastSuspect.map { $0 + 1 } ?? run.startIndex)
            for index in sentAlone { try produce(run[index...index], report: &report) }
            try produce(run[sentAlone.upperBound...], report: &report)
            rest = rest[run.endIndex...]
        }
    }

    /// Whether this erasure lists only key hashes, so that its keys must be found in the topic.
    private func needsSearch(_ delivery: Delivery) -> Bool {
        settings.sendsTombstones && delivery.event.type == .erasure && delivery.event.key == nil
    }

    private func removeKeys(erasedBy erasures: [PublishedErasure]) throws {
        let byTopic = Dictionary(grouping: erasures) { topic.destination(of: $0.event) }
        for (name, erasures) in byTopic {
            let reader = try KafkaTopicReader(name, settings: settings)
            for partition in 0..<(try reader.partitionCount()) {
                while true {
                    var keys = ErasedKeys(erasures)
                    try reader.read(partition: partition) { keys.add(key: $0, value: $1) }
                    try produceTombstones(for: keys, topic: name, partition: partition)
                    if !keys.isPartial { break }  // One scan collects a limited number of keys.
                }
            }
        }
    }

    /// Names the partition, because a key maps to another one after partitions were added.
    private func produceTombstones(for keys: ErasedKeys, topic: String, partition: Int32) throws {
        let client = try client.requireOpen()
        var round = ProduceRound()
        for (bytes, id) in keys.found where round.firstFailure == nil {
            let key = String(decoding: bytes, as: UTF8.self)
            let status = rd_kafka_produce_tagged(
                client.handle, topic, partition, key, key.utf8.count, nil, 0, Self.tombstoneHeader,
                id, 0)
            round.recordProduce(of: 0, key: key)
            if let failure = Self.failure(status) { round.recordReport(of: 0, failure: failure) }
        }
        try awaitReports(of: &round, on: client)
    }

    /// Throws after any failure at the broker, because that is fatal to a gapless producer.
    private func produce(_ deliveries: ArraySlice<Delivery>, report: inout SendReport) throws {
        let client = try client.requireOpen()
        var round = ProduceRound()
        defer {
            round.writeOutcomes(to: &report)
            if !round.suspects.isEmpty { suspects = Set(round.suspects.map { deliveries[$0].id }) }
        }
        for (index, delivery) in zip(deliveries.indices, deliveries) where round.firstFailure == nil
        {
            for value in values(of: delivery) {
                let failure = enqueue(value, for: delivery, tag: index, on: client)
                if case .invalid(let reason) = failure {
                    report.outcomes[index] = .refused(reason)
                    break
                }
                round.recordProduce(of: index, key: delivery.partitionKey)
                guard let failure else { continue }
                round.recordReport(of: index, failure: failure)
                break
            }
        }
        try awaitReports(of: &round, on: client)
    }

    /// The values of a delivery's records. Nil is a tombstone.
    private func values(of delivery: Delivery) -> [[UInt8]?] {
        let (event, body) = (delivery.event, encoder.encode(delivery))
        let removesKey = event.key != nil && (event.type == .erasure || event.deleted == true)
        return settings.sendsTombstones && removesKey ? [body, nil] : [body]
    }

    private func enqueue(
        _ value: [UInt8]?, for delivery: Delivery, tag: Int, on client: KafkaClient
    ) -> ProduceRound.Failure? {
        let key = delivery.partitionKey
        let (header, text) =
            value == nil
            ? (Self.tombstoneHeader, delivery.id) : ("content-type", CloudEventEncoder.contentType)
        return Self.failure(
            rd_kafka_produce_tagged(
                client.handle, topic.destination(of: delivery.event), Self.partitionByKey, key,
                key.utf8.count, value, value?.count ?? 0, header, text, tag))
    }

    private func awaitReports(of round: inout ProduceRound, on client: KafkaClient) throws {
        // Reports still arrive after a failure, and each confirmation saves a duplicate.
        var failed: (error: any Error, deadline: ContinuousClock.Instant)?
        while round.pending > 0 {
            if let failed, ContinuousClock.now >= failed.deadline { break }
            try Task.checkCancellation()
            do {
                try client.poll(milliseconds: 500) {
                    round.recordReport(of: $0, failure: Self.failure($1))
                }
            } catch { failed = failed ?? (error, .now + .seconds(1)) }
        }
        if let failure = round.firstFailure { throw BridgeError(failure.reason) }
        if let failed { throw failed.error }
    }

    private static func failure(_ status: rd_kafka_resp_err_t) -> ProduceRound.Failure? {
        guard status != RD_KAFKA_RESP_ERR_NO_ERROR else { return nil }
        let reason = "Kafka: \(KafkaClient.text(of: status))"
        return refusals.contains(status) ? .invalid(reason) : .unavailable(reason)
    }
}
