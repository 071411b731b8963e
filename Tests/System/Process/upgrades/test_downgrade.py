# SPDX-License-Identifier: Apache-2.0
"""Idempotency keys survive the step between schemas 12 and 13, in both directions."""

import shutil
import signal
import sqlite3
import subprocess
import unittest
from contextlib import closing

from harness import ExitCode, Mesh, Sandbox, is_release_check, old_programs


class Downgrade(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        mesh = Mesh(self.sandbox)
        self.server = mesh.join("centre")
        self.server.start()
        mesh.namespace(self.server, "menu", "register")
        self.tags, self.first = {}, 0

    def write_and_retry_all(self):
        """A retry that was applied again would get another tag."""
        for number in range(self.first, len(self.tags) + 5):
            response = self.server.http("PUT", "/v1/records/menu/soup", number, {"Idempotency-Key": str(number)})
            self.assertLess(response.status, 300, response.body)
            self.assertEqual(self.tags.setdefault(number, response.headers["ETag"]), response.headers["ETag"])

    def version_and_index_count(self):
        with closing(sqlite3.connect(f"file:{self.server.data}/mesh.sqlite?immutable=1", uri=True)) as database:
            self.assertEqual(database.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            (version,) = database.execute("PRAGMA user_version").fetchone()
            indexes = [row[1] for row in database.execute("PRAGMA index_list(idempotency)")]
            self.assertLessEqual(set(indexes), {"sqlite_autoindex_idempotency_1"})
            return version, len(indexes)

    def test_there_and_back_after_a_kill(self):
        server = self.server
        self.write_and_retry_all()
        self.assertIn(str(server.process.pid), server.ctl("downgrade", check=False).stderr)
        server.stop(signal.SIGKILL)
        self.assertIn("from schema 13 to 12", server.ctl("downgrade").stdout)
        self.assertIn("needs no downgrade", server.ctl("downgrade").stdout)
        self.assertEqual(self.version_and_index_count(), (12, 1))
        for programs in (old_programs("2662e05") if is_release_check() else server.programs, server.programs):
            server.programs = programs
            if self.sandbox.run(programs / "meshd", "--version").stdout.strip() == "0.1.0":
                self.first = len(self.tags)  # It recognises no key that 0.2.0 or later has stored.
            server.start()
            self.write_and_retry_all()
            self.assertEqual(server.stop(), ExitCode.SUCCESS)
            self.assertNotIn("database_corrupt", server.log.read_text())
        self.assertEqual(self.version_and_index_count(), (13, 0))

    def test_a_lost_log_is_left_to_recovery(self):
        self.write_and_retry_all()
        self.server.stop(signal.SIGKILL)
        (self.server.data / "mesh.sqlite-wal").unlink()
        self.assertIn("start this version once", self.server.ctl("downgrade", check=False).stderr)

    def test_the_schema_stays_while_space_is_short(self):
        server = self.server
        self.write_and_retry_all()
        server.stop()
        copy = shutil.copytree(server.data, self.sandbox.path / "copy")
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs", server.data]).returncode:
            self.skipTest("mounting a small disk needs root")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(server.data)], check=True)
        shutil.copytree(copy, server.data, dirs_exist_ok=True)
        filler = server.data / "filler"
        filler.write_bytes(bytes(7 << 20))
        self.assertIn("MiB of free space", server.ctl("downgrade", check=False).stderr)
        filler.unlink()
        self.assertIn("from schema 13 to 12", server.ctl("downgrade").stdout)
        for taken, schema in ((7 << 20, (12, 1)), (0, (13, 0))):
            filler.write_bytes(bytes(taken))
            server.start("--store-volatile")
            self.write_and_retry_all()
            self.assertEqual(server.stop(), ExitCode.SUCCESS)
            self.assertEqual(self.version_and_index_count(), schema)
