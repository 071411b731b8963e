# SPDX-License-Identifier: Apache-2.0
"""The RabbitMQ sink and source, with pika."""

import contextlib
import unittest

import pika
import suite
from harness import eventually
from harness.brokers import RabbitMQ
from harness.brokers.servers import PASSWORD, USER


class RabbitMQTests(suite.SourceSuite, unittest.TestCase):
    @classmethod
    def start_target(cls):
        cls.server = RabbitMQ(cls.sandbox, cls.tls)
        cls.server.start()

    def setUp(self):
        super().setUp()
        self.bodies, self.exchange = [], "mesh"

    def crash_target(self):
        """RabbitMQ 3.10 saves the name of a new quorum queue a second late, and cannot recover it before."""
        (names,) = self.server.folder.rglob("quorum/*/names.dets")
        eventually(lambda: f"%2F_{self.name}".encode() in names.read_bytes(), "the queue to be registered on disk")
        super().crash_target()

    def prepare_example(self):
        self.exchange = "amq.topic"
        return self.server.port

    @contextlib.contextmanager
    def channel(self):
        credentials = pika.PlainCredentials(USER, PASSWORD)
        parameters = pika.ConnectionParameters("127.0.0.1", self.server.port, credentials=credentials)
        with pika.BlockingConnection(parameters) as connection:
            yield connection.channel()

    def source(self):
        url = f"amqps://localhost:{self.server.tls_port}"
        place = {"exchange": self.exchange, "queue": self.name, "binding": f"{self.name}.*"}
        return {"type": "rabbitmq", "url": url} | place | self.tls.settings

    def sink(self, *namespaces):
        return self.source() | {"namespaces": namespaces, "routing_key": f"{self.name}.{{key}}"}

    def loop(self, namespace):
        return self.sink(namespace), self.source()

    def publish(self, body):
        with self.channel() as channel:
            channel.confirm_delivery()
            persistent = pika.BasicProperties(delivery_mode=2)
            channel.basic_publish(self.exchange, f"{self.name}.in", body, persistent, mandatory=True)

    def events(self):
        # The queue does not exist until the bridge has started.
        with contextlib.suppress(pika.exceptions.ChannelClosedByBroker), self.channel() as channel:
            count = channel.queue_declare(self.name, passive=True).method.message_count
            for method, _, body in channel.consume(self.name, inactivity_timeout=1) if count else []:
                if method:
                    self.bodies.append(body)
                    channel.basic_ack(method.delivery_tag)
                if not method or (count := count - 1) == 0:
                    break
        return list(filter(None, map(suite.from_cloud_event, self.bodies)))

    def refuse_large(self, sink):
        sink["binding"] = [f"{self.name}.before", f"{self.name}.after"]
        return lambda: sink["binding"].append(f"{self.name}.large")

    def test_event_above_the_brokers_size_limit_is_a_dead_letter(self):
        menu = self.namespace(self.name, "register")
        self.put(menu, "escaped", b"\x01" * 60_000, {"Content-Type": "text/plain"})  # Six bytes each in JSON.
        self.put(menu, "after", 1)
        self.bridge(sinks={"out": self.sink(menu)}).start()
        self.assert_becomes(self.state, {"after": 1})
        self.assertIn("max_message_size", self.dead_letters("out", 1)[0]["reason"])
