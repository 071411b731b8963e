# SPDX-License-Identifier: Apache-2.0
"""The MQTT sink and source against Mosquitto, with Paho."""

import signal
import threading
import unittest

import paho.mqtt.client as mqtt
import suite
from harness import eventually
from harness.brokers import Mosquitto


class MQTTTests(suite.SourceSuite, unittest.TestCase):
    @classmethod
    def start_target(cls):
        cls.server = Mosquitto(cls.sandbox, cls.tls)
        cls.server.start()

    def setUp(self):
        super().setUp()
        self.messages, subscribed = [], threading.Event()
        self.client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, f"reader-{self.name}", protocol=mqtt.MQTTv5)
        self.client.on_message = lambda _client, _data, message: self.messages.append(message)
        self.client.on_subscribe = lambda *_: subscribed.set()
        self.client.reconnect_delay_set(1, 1)
        session = mqtt.Properties(mqtt.PacketTypes.CONNECT)
        session.SessionExpiryInterval = 3600
        self.client.connect("127.0.0.1", self.server.port, clean_start=False, properties=session)
        self.client.subscribe(f"{self.name}/out/#", qos=1)
        self.client.loop_start()
        self.addCleanup(self.client.loop_stop)
        self.addCleanup(self.client.disconnect)
        self.assertTrue(subscribed.wait(60))

    def crash_target(self):
        """Mosquitto saves its queues only from time to time, so SIGKILL loses acknowledged messages."""
        self.server.stop(signal.SIGTERM)

    def connection(self):
        identity = {"cert_file": str(self.tls.cert), "key_file": str(self.tls.key)}
        return {"type": "mqtt", "url": f"mqtts://localhost:{self.server.tls_port}"} | self.tls.settings | identity

    def sink(self, *namespaces):
        return self.connection() | {"namespaces": namespaces, "topic": f"{self.name}/out/{{key}}"}

    def source(self):
        return self.connection() | {"topic": f"{self.name}/#"}

    def loop(self, namespace):
        return self.sink(namespace), self.source()

    def publish(self, body):
        sent = self.client.publish(f"{self.name}/in", body, qos=1)
        sent.wait_for_publish(5)
        assert sent.is_published()

    def events(self):
        return list(filter(None, (suite.from_cloud_event(message.payload) for message in list(self.messages))))

    def refuse_large(self, sink):
        def configure(line):
            self.crash_target()
            self.server.more = line
            self.server.start()

        configure("max_packet_size 10000")
        return lambda: configure("")

    def test_topic_levels_select_the_scope_and_a_huge_message_is_a_dead_letter(self):
        prices = self.namespace(self.name, "register", "site")
        self.start_source("{topic.2}", site="{topic.3}", key="{topic.4+}")
        for topic in ("meshbridge/hq/status/x", "_mesh/hq/x", "missing/hq/x", prices):
            self.client.publish(f"{self.name}/{topic}", b"1", qos=1)
        self.client.publish(f"{self.name}/{prices}/hq/huge", b"x" * 3_000_000, qos=1)
        self.client.publish(f"{self.name}/{prices}/shop/soup/1", b"450", qos=1)
        eventually(lambda: self.first.http("GET", f"/v1/records/{prices}/soup/1?site=shop").body == b"450", "the price")
        reasons = [letter["reason"] for letter in self.dead_letters("in", 5)]
        self.assertIn("the message has 3000000 bytes; only the first 1048576 are kept", reasons)
