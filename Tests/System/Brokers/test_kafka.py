# SPDX-License-Identifier: Apache-2.0
"""The Kafka sink and source against librdkafka's mock cluster, with confluent-kafka."""

import unittest

import suite
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from harness.brokers import KafkaMock

PARTITIONS = 3


class KafkaTests(suite.SourceSuite, unittest.TestCase):
    has_tls = False

    @classmethod
    def start_target(cls):
        cls.server = KafkaMock()
        cls.options = {"bootstrap.servers": cls.server.address, "log_level": 0, "reconnect.backoff.max.ms": 500}
        cls.producer = Producer(cls.options | {"message.timeout.ms": 3000, "linger.ms": 0})

    def setUp(self):
        super().setUp()
        self.server.create_topic(self.name, PARTITIONS)
        self.bodies = []
        self.consumer = Consumer(self.options | {"group.id": "reader", "enable.auto.commit": False})
        self.addCleanup(self.consumer.close)
        self.consumer.assign([TopicPartition(self.name, number, OFFSET_BEGINNING) for number in range(PARTITIONS)])

    def prepare_example(self):
        for topic in ("orders", "prices"):
            self.server.create_topic(topic, 1)
        return self.server.address.rpartition(":")[2]

    def connection(self):
        return {"type": "kafka", "url": f"kafka://{self.server.address}", "topic": self.name}

    def sink(self, *namespaces):
        return self.connection() | {"namespaces": namespaces}

    def source(self):
        # The mock waits this long for a killed member of the group.
        return self.connection() | {"options": {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}}

    def loop(self, namespace):
        return self.sink(namespace), self.source()

    def publish(self, body, key=b"one partition"):
        errors = []
        self.producer.produce(self.name, body, key, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        assert errors == [None], errors

    def events(self):
        self.bodies += [record.value() for record in self.consumer.consume(10_000, 0.1) if not record.error()]
        return list(filter(None, map(suite.from_cloud_event, self.bodies)))

    def refuse_large(self, sink):
        sink["options"] = {"message.max.bytes": 10_000}
        return lambda: sink.pop("options")

    def test_tombstone_deletes_the_key(self):
        prices = self.namespace(self.name, "register")
        self.put(prices, "stew", 1)
        self.publish(None, b"stew")
        self.publish(b"450", b"soup")
        self.start_source(prices, key="{key}")
        self.assert_becomes(lambda: self.records(prices), [("soup", "450")])
