// SPDX-License-Identifier: Apache-2.0

import CRdKafka
import MeshBridgeCore

/// Tests whether a user may describe topics and a group. Every other permission implies that one.
struct KafkaPermissions {
    private static let timeoutMs: Int32 = 5000

    private let settings: KafkaSettings

    init(_ settings: KafkaSettings) {
        self.settings = settings
        if let warning = KafkaClient.library.loginWarning(for: settings) {
            Log.warning("Kafka", warning)
        }
    }

    /// A missing topic passes, because the cluster may create it on first use.
    func checkTopic(_ name: String) throws {
        guard try KafkaTopicReader(name, settings: settings).partitionCount() == 0 else { return }
        Log.warning("Kafka", "the topic '\(name)' does not exist yet")
    }

    /// Reads an offset, since joining the group would disturb its members.
    func checkGroup(_ group: String, reading topic: String?) throws {
        let client = try KafkaClient(
            RD_KAFKA_CONSUMER, settings: settings.removingOption("allow.auto.create.topics"),
            defaults: [("group.id", group), ("enable.auto.commit", "false")])
        defer { withExtendedLifetime(client) {} }
        guard let topic else { return }
        let list = rd_kafka_topic_partition_list_new(1)
        defer { rd_kafka_topic_partition_list_destroy(list) }
        rd_kafka_topic_partition_list_add(list, topic, 0)
        let status = rd_kafka_committed(client.handle, list, Self.timeoutMs)
        guard status != RD_KAFKA_RESP_ERR_NO_ERROR else { return }
        throw BridgeError("Kafka: cannot read the group's offsets: \(KafkaClient.text(of: status))")
    }
}
