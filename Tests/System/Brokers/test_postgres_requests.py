# SPDX-License-Identifier: Apache-2.0
"""The PostgreSQL source keeps several requests in flight, and loses neither rows nor their order."""

import base64
import json
import threading
import unittest

from harness import eventually

from ..Conformance.tap import Message, Tap
from .postgres_source import SourceFixture


class Requests(SourceFixture, unittest.TestCase):
    def test_the_checkpoint_waits_for_a_lost_request_which_is_harmless_when_it_arrives_late(self):
        lost, checkpoints = [], []
        is_mended = threading.Event()

        def respond(request):
            batch = json.loads(request.body) if request.line.startswith("POST /v1/batch") else {}
            for write in batch.get("writes", []):
                if write["key"].endswith("/postgres"):
                    checkpoints.append(json.loads(base64.b64decode(write["base64"])))
                if write["key"] == "1" and not is_mended.is_set():
                    lost.append(request)
                    # A proxy's refusal ends the client's own attempts, so the source has to send the rows again.
                    return Message(408, {}, b"")
            return tap.forward(request)

        self.create(0)
        self.configure()
        tap = self.enterContext(Tap(self.first))
        self.runner.settings["mesh"]["url"] = [tap.url]
        self.runner.start()
        self.await_snapshots(1)
        tap.respond = respond
        self.sql("INSERT INTO items SELECT n, 1 FROM generate_series(1, 1600) n")
        eventually(lambda: len(lost) > 1, "a retry")
        self.assert_mirrors("SELECT * FROM items WHERE id > 500")
        self.assertEqual({request.headers["idempotency-key"] for request in lost}, {lost[0].headers["idempotency-key"]})
        self.assertIn("attempted", checkpoints[-1]["position"])

        self.sql("UPDATE items SET cents = 2 WHERE id <= 1000")
        is_mended.set()
        self.assert_mirrors()
        eventually(lambda: "attempted" not in checkpoints[-1]["position"], "the checkpoint")
        self.assertEqual(tap.forward(lost[0]).headers["mesh-replayed"], "true")
        self.assert_mirrors()
        self.assert_streamed()
