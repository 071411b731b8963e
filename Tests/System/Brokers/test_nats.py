# SPDX-License-Identifier: Apache-2.0
"""The NATS JetStream sink and source, with nats-py."""

import asyncio
import logging
import signal
import ssl
import time
import unittest

import nats
import suite
from harness.brokers import NatsServer
from harness.brokers.servers import PASSWORD, USER

logging.getLogger("asyncio").setLevel(logging.ERROR)  # It warns about every closed TLS connection of nats-py.


class NatsTests(suite.SourceSuite, suite.ExactlyOnceSuite, unittest.TestCase):
    @classmethod
    def start_target(cls):
        cls.server = NatsServer(cls.sandbox, cls.tls)
        cls.server.start()
        cls.url = f"tls://localhost:{cls.server.port}"
        cls.context = ssl.create_default_context(cafile=cls.tls.cert)

    def setUp(self):
        super().setUp()
        self.bodies = []

    def jetstream(self, work):
        async def ignore(_):
            pass

        async def run():
            options = {"user": USER, "password": PASSWORD, "allow_reconnect": False, "error_cb": ignore}
            connection = await nats.connect(self.url, tls=self.context, **options)
            try:
                return await work(connection.jetstream())
            finally:
                await connection.close()

        return asyncio.run(run())

    def connection(self):
        return {"type": "nats", "url": self.url, "stream": self.name} | self.tls.settings

    def sink(self, *namespaces):
        return self.connection() | {"namespaces": namespaces, "subject": f"{self.name}.{{site}}.{{key}}"}

    def source(self):
        return self.connection() | {"subject": f"{self.name}.>"}

    def loop(self, namespace):
        return self.sink(namespace), self.source()

    def publish(self, body):
        self.jetstream(lambda js: js.publish(f"{self.name}.in", body))

    def events(self):
        async def read(js):
            last = (await js.stream_info(self.name)).state.last_seq
            for sequence in range(len(self.bodies) + 1, last + 1):
                message = await js.get_msg(self.name, sequence)
                self.assertEqual(message.subject.count("."), 2, "a key added a level to the subject")
                self.bodies.append(message.data)

        try:
            self.jetstream(read)
        except nats.js.errors.NotFoundError:
            return []
        return list(filter(None, map(suite.from_cloud_event, self.bodies)))

    def refuse_large(self, sink):
        stream = {"name": self.name, "subjects": [f"{self.name}.>"]}
        self.jetstream(lambda js: js.add_stream(**stream, max_msg_size=10_000))
        return lambda: self.jetstream(lambda js: js.update_stream(**stream, max_msg_size=-1))

    def test_backlog_arrives_once_despite_kills_in_the_middle(self):
        # The shortest window, so that the server's deduplication hides nothing.
        self.jetstream(lambda js: js.add_stream(name=self.name, subjects=[f"{self.name}.>"], duplicate_window=0.1))
        super().test_backlog_arrives_once_despite_kills_in_the_middle()

    def test_events_beyond_the_last_checkpoint_are_not_repeated_after_the_duplicate_window(self):
        orders = self.namespace(self.name, "log")
        # The stream accepts three events of the first page, so the page gets no checkpoint.
        stream = {"name": self.name, "subjects": [f"{self.name}.>"], "duplicate_window": 0.1, "discard": "new"}
        self.jetstream(lambda js: js.add_stream(**stream, max_msgs=3))
        for number in range(6):
            self.put(orders, f"{number}", number)
        bridge = self.bridge(sinks={"out": self.sink(orders)})
        bridge.start()
        bridge.wait_for("retrying", "out")
        bridge.stop(signal.SIGKILL)
        self.assertEqual(len(self.events()), 3)
        self.jetstream(lambda js: js.update_stream(**stream, max_msgs=-1))
        time.sleep(0.3)  # The window has to pass.
        bridge.start()
        self.assert_becomes(lambda: [event.value for event in self.events()], list(range(6)))

    def test_deleted_stream_is_filled_again(self):
        orders = self.namespace(self.name, "log")
        self.put(orders, "order", 1)
        self.bridge(sinks={"out": self.sink(orders)}).start()
        self.assert_becomes(self.state, {"order": 1})
        self.jetstream(lambda js: js.delete_stream(self.name))
        self.bodies = []
        self.put(orders, "next", 2)
        self.assert_becomes(self.state, {"order": 1, "next": 2})
