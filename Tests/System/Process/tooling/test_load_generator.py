# SPDX-License-Identifier: Apache-2.0
"""The benchmarks' load generator counts only requests that succeeded."""

import unittest
from dataclasses import replace

from harness import Mesh, Sandbox
from load import OVERWRITE, PUT, get, write


class LoadGeneratorTests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = cls.mesh.join("centre")
        cls.server.start()
        cls.mesh.namespace(cls.server, "rec", "register")
        cls.port = cls.server.http_port

    def keys(self, prefix):
        page = self.server.http("GET", f"/v1/records/rec?prefix={prefix}&limit=1000").json()
        return [record["key"] for record in page["records"]]

    def test_every_counted_write_is_a_new_record(self):
        counts = [PUT.run(self.port, 8, requests=20).operations for _ in range(2)]
        self.assertEqual(counts, [20, 20])
        self.assertEqual(len(self.keys("w")), 40)

    def test_one_cycle_writes_300_bytes_to_every_key(self):
        replace(OVERWRITE, keys=10).run(self.port, 4, requests=10)
        self.assertEqual(self.keys("k"), [f"k{number:010}" for number in range(10)])
        self.assertEqual(len(self.server.http("GET", "/v1/records/rec/k0000000009").body), 300)

    def test_overdue_requests_count_their_delay(self):
        # All requests are due at once, so the median one waits for many others.
        result = replace(get("/healthz"), interval=1e-6).run(self.port, requests=1000)
        self.assertGreater(result.p50_us, 5 * 1e6 / result.rate)

    def test_a_wrong_response_fails_the_run(self):
        self.server.http("PUT", "/v1/records/rec/soup", b"tomato")
        for load, fault in [
            (get("/v1/records/rec/absent"), "HTTP/1.1 404"),
            (get("/v1/records/rec/soup", expect="onion"), "lacks the expected text"),
            (get("/v1/records/rec/soup", length=5), "wrong length"),
            (write("PUT", "/v1/records/rec/alone?ack=site:2&wait=10ms"), "HTTP/1.1 202"),
        ]:
            with self.subTest(fault), self.assertRaisesRegex(RuntimeError, fault):
                load.run(self.port, requests=1)
