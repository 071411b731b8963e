# SPDX-License-Identifier: Apache-2.0
"""A reused WAL holds old frames with valid checksums, which must never pass for current ones."""

import itertools
import signal
import sys
import unittest
from contextlib import suppress

from damage.faults import PAGE, overwrite
from damage.trial import put
from harness import Mesh, Sandbox, eventually

HEADER, FRAME = 32, 24 + PAGE


class ReusedLog(unittest.TestCase):
    def setUp(self) -> None:
        mesh = Mesh(self.enterContext(Sandbox()))
        self.server = mesh.join("centre")
        self.server.start()
        mesh.namespace(self.server, "orders", "log")
        self.log = self.server.data / "mesh.sqlite-wal"
        self.index = self.server.data / "mesh.sqlite-shm"
        self.numbers = itertools.count()
        self.recycle()

    def write(self, pages: int) -> None:
        put(self.server, f"orders/{next(self.numbers)}", "x" * pages * PAGE)

    def frame_count(self) -> int:
        return int.from_bytes(self.index.read_bytes()[16:20], sys.byteorder)

    def recycle(self) -> None:
        header = self.log.read_bytes()[:HEADER]
        while self.frame_count() < 1000 and self.log.read_bytes().startswith(header):
            self.write(pages=16)
        eventually(lambda: 0 < self.frame_count() < 1000, "a checkpoint")

    def test_a_write_that_the_disk_dropped_is_not_checkpointed(self) -> None:
        old, start = self.log.read_bytes(), HEADER + self.frame_count() * FRAME
        self.write(pages=10)
        end = HEADER + self.frame_count() * FRAME
        # These supersede the two frames at which the chain of checksums breaks.
        for _ in range(2):
            self.write(pages=10)
        overwrite(self.log, start, old[start:end])
        with suppress(ConnectionError):
            self.assertGreaterEqual(self.server.admin("GET", "/v1/backup").status, 500)
        self.server.wait_for_log("writes_lost")

    def test_old_frames_do_not_hide_the_loss_of_the_current_ones(self) -> None:
        self.write(pages=1)
        self.server.stop(signal.SIGKILL)
        self.index.unlink()
        overwrite(self.log, 0, bytes(self.log.stat().st_size - 2 * FRAME))
        self.server.start()
        self.server.wait_for_log("writes_lost")

    def test_a_rebuild_does_not_prefer_old_frames_to_the_database(self) -> None:
        def order(key: str, name: str) -> int:
            return self.server.http("PUT", f"/v1/records/orders/{key}", b"paid", {"Idempotency-Key": name}).status

        order("a", name="first")
        order("b", name="second")
        old = self.log.read_bytes()[: HEADER + self.frame_count() * FRAME]
        order("c", name="third")
        self.assertEqual(order("d", name="third"), 422)
        self.recycle()
        self.server.stop(signal.SIGKILL)
        self.log.write_bytes(bytes(PAGE) + old[PAGE:])
        self.server.start()
        self.assertEqual(order("d", name="third"), 422)
