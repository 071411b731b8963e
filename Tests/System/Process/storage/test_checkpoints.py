# SPDX-License-Identifier: Apache-2.0
"""A checkpoint runs beside the writes. strace delays or fails its calls to the database file, but not to the WAL."""

import signal
import subprocess
import sys
import unittest
from contextlib import suppress

from harness import Mesh, Sandbox, eventually

SYNCS = "fsync,fdatasync"
VALUE = "x" * 40_000


class BackgroundCheckpoint(unittest.TestCase):
    def setUp(self) -> None:
        if subprocess.run(["strace", "-o", "/dev/null", "true"]).returncode != 0:
            self.skipTest("this machine does not allow ptrace")
        self.sandbox = self.enterContext(Sandbox())
        mesh = Mesh(self.sandbox)
        self.server = mesh.join("centre")
        self.server.start()
        mesh.namespace(self.server, "prices", "register")
        self.trace = self.sandbox.path / "strace.log"
        self.batches = 0

    def inject(self, *faults: str) -> subprocess.Popen[bytes]:
        options = [f"--trace-path={self.server.data}/mesh.sqlite", *(f"--inject={fault}" for fault in faults)]
        attach = ["-f", f"--trace=pwrite64,{SYNCS}", f"--attach={self.server.process.pid}"]
        tracer = self.sandbox.spawn("/usr/bin/strace", *attach, *options, log=self.trace)
        self.addCleanup(tracer.kill)  # A server cannot end while strace delays one of its threads.
        eventually(lambda: "attached" in self.trace.read_text(), "strace")
        return tracer

    def write(self) -> bool:
        """Adds about 200 frames."""
        writes = [{"op": "put", "key": f"{self.batches}/{number}", "text": VALUE} for number in range(20)]
        with suppress(ConnectionError):
            if self.server.http("POST", "/v1/batch", {"namespace": "prices", "writes": writes}).status == 200:
                self.batches += 1
                return True
        return False

    def frame_count(self) -> int:
        return int.from_bytes((self.server.data / "mesh.sqlite-shm").read_bytes()[16:20], sys.byteorder)

    def wal_header(self) -> bytes:
        with open(self.server.data / "mesh.sqlite-wal", "rb") as file:
            return file.read(32)

    def assert_restart_keeps_every_batch(self) -> None:
        self.server.stop(signal.SIGKILL)
        self.server.start()
        for batch in range(self.batches):
            self.assertEqual(self.server.http("GET", f"/v1/records/prices/{batch}/19").body, VALUE.encode())

    def test_writes_go_on_while_it_waits_for_the_disk(self) -> None:
        tracer = self.inject(f"{SYNCS}:delay_enter=600s")
        while self.frame_count() < 4000:
            self.assertTrue(self.write())
        for _ in range(10):
            self.assertTrue(self.write())
        eventually(lambda: "sync(" in self.trace.read_text(), "the checkpoint's sync")
        header = self.wal_header()
        tracer.terminate()
        eventually(lambda: self.write() and self.wal_header() != header, "the WAL to be reused")
        self.assert_restart_keeps_every_batch()

    def test_the_wal_is_kept_after_its_sync_has_failed(self) -> None:
        header = self.wal_header()
        # Commits arrive during the delay, so SQLite counts the frames as copied without a sync.
        tracer = self.inject("pwrite64:delay_enter=1s:when=1", f"{SYNCS}:error=EIO:when=1")
        while self.write():
            self.assertEqual(self.wal_header(), header)
        self.assertIn("EIO", self.trace.read_text())
        tracer.terminate()
        self.assertEqual(self.wal_header(), header)
        self.assert_restart_keeps_every_batch()
