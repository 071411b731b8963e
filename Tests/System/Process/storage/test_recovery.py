# SPDX-License-Identifier: Apache-2.0
"""Corrupt, removed and full storage under real servers."""

import os
import shutil
import signal
import sqlite3
import subprocess
import time
import unittest
from contextlib import closing, suppress
from pathlib import Path

import pytest
from damage.faults import FAULTS, PAGE, overwrite
from damage.trial import Trial, contents, put, wait_for_checkpoint, warnings
from harness import ExitCode, Mesh, Sandbox, Server, eventually

ORDERS = {f"orders/{index}": f"order number {index};" for index in range(20)}


def wait_for_readiness(server: Server, status: int) -> None:
    eventually(lambda: server.http("GET", "/readyz").status == status, f"/readyz to answer {status}", 30)


class SeededDamage(unittest.TestCase):
    def test_common_faults_heal(self) -> None:
        trial = Trial(self.enterContext(Sandbox()), orders=200)
        names = [fault.name for fault in FAULTS]
        for name in ("zeroed page", "halved file", "100 flipped bits", "flipped schema version", "1 flipped WAL bit"):
            with self.subTest(name):
                trial.run(names.index(name))


class Storage(unittest.TestCase):
    def setUp(self) -> None:
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.server = self.mesh.join("centre")
        self.database = self.server.data / "mesh.sqlite"
        self.server.start()
        self.mesh.namespace(self.server, "orders", "log")
        for path, text in ORDERS.items():
            put(self.server, path, text)

    def refusal(self) -> str:
        self.server.start(wait=False)
        self.assertEqual(self.server.process.wait(30), ExitCode.ERROR)
        return self.server.log.read_text()

    def mount_small_disk(self, name: str) -> Path:
        path = self.sandbox.path / name
        path.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs", path]).returncode:
            self.skipTest("mounting a small disk needs root")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(path)], check=True)
        return path

    def test_removed_files_lose_no_acknowledged_write(self) -> None:
        for suffix in ("", "-wal", "-shm"):
            os.unlink(f"{self.database}{suffix}")
        with suppress(ConnectionError):
            response = self.server.http("PUT", "/v1/records/orders/late", b"late")
            self.assertTrue(response.status == 503 or self.database.exists())
        self.server.wait_for_log("meshd: ready", 2)
        self.assertLessEqual(ORDERS.items(), contents(self.server).items())

    def test_a_removed_wal_is_restored_over_an_empty_one(self) -> None:
        # SQLite creates an empty log when it opens another reader after the removal.
        empty = self.server.data / "empty"
        empty.touch()
        empty.replace(f"{self.database}-wal")
        self.server.wait_for_log("meshd: ready", 2)
        self.assertEqual(contents(self.server), ORDERS)
        self.assertNotIn("rebuilt", warnings(self.server))

    def test_a_killed_rebuild_is_repeated(self) -> None:
        if subprocess.run(["strace", "-o", os.devnull, "true"]).returncode != 0:
            self.skipTest("this machine does not allow ptrace")
        self.server.stop()
        # The kills fall while the draft is written, before it is committed, and between the steps that install it.
        for call, suffix in [
            ("pwrite64", "-rebuilding-wal"),
            ("pwrite64", "-rebuilding"),
            ("/^rename", "-rebuilding"),
            ("/^rename", ""),
            ("/^rename", "-rebuilt"),
        ]:
            overwrite(self.database, 0, bytes(PAGE))
            kill = ["-f", f"--trace-path={self.database}{suffix}", f"--trace={call}", f"--inject={call}:signal=KILL"]
            self.server.wrapper = ["strace", *kill]
            self.server.start(wait=False)
            self.assertEqual(self.server.process.wait(60), -signal.SIGKILL, self.server.log.read_text())
            drafts = [Path(f"{self.database}-{state}") for state in ("rebuilding", "rebuilt")]
            self.assertTrue(any(draft.exists() for draft in drafts), f"no rebuild was under way at {call} {suffix}")
            self.server.wrapper = ()
            self.server.start()
            self.assertEqual(contents(self.server), ORDERS)
            self.server.stop()

    def test_a_loss_is_reported_until_dismissed(self) -> None:
        self.server.stop()
        self.database.write_bytes(self.database.read_bytes().replace(b"number 7;", b"#########"))
        corrupt = self.database.read_bytes()
        self.server.start()
        self.server.wait_for_log("writes_lost")
        self.assertEqual((self.server.data / "corrupt.sqlite").read_bytes(), corrupt)
        self.server.stop()
        self.server.start()
        self.assertEqual(ORDERS.keys() - contents(self.server).keys(), {"orders/7"})
        for command in ("check", "status"):
            self.assertIn("up to 1 writes", self.server.ctl(command, check=False).stdout)
        (self.server.data / "mesh.sqlite-recovery.json").unlink()
        eventually(lambda: "lost" not in warnings(self.server), "the warning to go")

    @pytest.mark.smoke
    def test_a_scope_under_repair_is_not_presented_as_complete(self) -> None:
        till = self.mesh.join("till", "s1")
        till.start("--mesh-seeds", self.server.address)
        self.mesh.namespace(self.server, "menu", "register")
        for key in ("tea", "soup"):
            put(self.server, f"menu/{key}", f"price of {key};")
        self.server.ctl("index", "create", "menu", "price:number")
        eventually(lambda: till.http("GET", "/v1/records/menu?price=eq.1").status == 200, "the index")
        expected = eventually(lambda: contents(till) == contents(self.server) and contents(till), "replication")
        till.wait_until_caught_up()
        for server in (till, self.server):
            server.stop()
        database = till.data / "mesh.sqlite"
        database.write_bytes(database.read_bytes().replace(b"price of tea;", b"#############"))
        till.start("--mesh-seeds", self.server.address)

        refused = {
            "key": till.http("GET", "/v1/records/menu/tea"),
            "list": till.http("GET", "/v1/records/menu"),
            "next page": till.http("GET", "/v1/records/menu?after=soup"),
            "stream": till.http("GET", "/v1/records/menu", headers={"Accept": "application/x-ndjson"}),
            "query": till.http("GET", "/v1/records/menu?price=eq.1"),
            "create": till.http("PUT", "/v1/records/menu/tea", b"1", {"If-None-Match": "*"}),
            "replace": till.http("PUT", "/v1/records/menu/tea", b"1", {"If-Match": "*"}),
        }
        for name, response in refused.items():
            with self.subTest(name):
                self.assertEqual((response.status, response.json()["code"]), (503, "damaged"))
        self.assertEqual(contents(till), ORDERS)
        self.assertEqual(till.http("PUT", "/v1/records/menu/soup", b"price of soup;", {"If-Match": "*"}).status, 200)
        self.server.start("--mesh-seeds", till.address)
        eventually(lambda: till.http("GET", "/v1/records/menu").status == 200, "the refill")
        self.assertEqual(till.http("GET", "/v1/records/menu/tea").body.decode(), expected["menu/tea"])

    def test_a_wal_removed_while_down_is_reported(self) -> None:
        def kill_before_a_checkpoint() -> bool:
            put(self.server, f"orders/{time.monotonic_ns()}", "paid")
            self.server.stop(signal.SIGKILL)
            if Path(f"{self.database}-wal").stat().st_size:
                return True
            self.server.start()
            return False

        eventually(kill_before_a_checkpoint, "a write that is only in the WAL")
        for suffix in ("-wal", "-shm"):
            os.unlink(f"{self.database}{suffix}")
        self.server.start()
        self.server.wait_for_log("writes_lost")

    def test_without_space_a_corrupt_database_serves_reads_until_it_can_be_rebuilt(self) -> None:
        filler = self.mount_small_disk("small") / "filler"
        small = self.mesh.join("small", "s1")
        small.start("--store-volatile", "--mesh-seeds", self.server.address)
        eventually(lambda: contents(small) == ORDERS, "replication")
        put(small, "orders/large", "a" * 20_000 + "needle" + "a" * 20_000)
        small.stop()
        database = small.data / "mesh.sqlite"
        overwrite(database, database.read_bytes().index(b"needle"), b"o")
        filler.write_bytes(bytes(12 << 20))
        small.start("--store-volatile")
        self.assertEqual(small.http("GET", "/v1/records/orders/large").status, 503)
        self.assertEqual(small.http("GET", "/v1/records/orders/3").body.decode(), ORDERS["orders/3"])
        wait_for_readiness(small, 503)
        filler.unlink()
        small.wait_for_log("database_rebuilt")
        wait_for_readiness(small, 200)
        self.assertIn(b"needle", small.http("GET", "/v1/records/orders/large").body)

    def test_corrupt_notes_are_an_issue_until_they_are_replaced(self) -> None:
        def issues() -> list[str]:
            return [issue["code"] for issue in self.server.admin("GET", "/v1/status").json()["issues"]]

        self.server.stop()
        overwrite(Path(f"{self.database}-notes"), 0, bytes([7]) * PAGE)
        obstacle = Path(f"{self.database}-notes-new")
        (obstacle / "inside").mkdir(parents=True)
        self.server.start()
        self.assertIn("notes_corrupt", issues())
        put(self.server, "orders/later", "still accepted")
        self.server.stop()
        shutil.rmtree(obstacle)
        self.server.start()
        self.server.wait_for_log("has been replaced")
        self.assertNotIn("notes_corrupt", issues())
        self.assertEqual(contents(self.server), ORDERS | {"orders/later": "still accepted"})

    def test_a_corrupt_overflow_page_is_detected_on_read(self) -> None:
        value = "a" * 20_000 + "needle" + "a" * 20_000
        put(self.server, "orders/large", value)
        self.server.stop()
        self.server.start()
        overwrite(self.database, self.database.read_bytes().index(b"needle"), b"o")
        self.assertEqual(self.server.http("GET", "/v1/records/orders/large").status, 503)
        self.server.wait_for_log("meshd: ready", 2)
        self.assertEqual(contents(self.server), ORDERS | {"orders/large": value})

    def test_a_sealed_store_rebuilds_without_its_key_holder(self) -> None:
        sealed = self.mesh.join("sealed", sealed=True)
        sealed.start("--mesh-seeds", self.server.address)
        eventually(lambda: contents(sealed) == ORDERS, "replication")
        self.server.stop()
        put(sealed, "orders/unsent", "a secret order")
        wait_for_checkpoint(sealed)
        overwrite(sealed.data / "mesh.sqlite", 0, bytes(PAGE))
        (sealed.data / "mesh.sqlite-wal").unlink()
        sealed.wait_for_log("meshd: ready", 2)
        self.assertEqual(contents(sealed), ORDERS | {"orders/unsent": "a secret order"})
        for file in sealed.data.glob("*.sqlite*"):
            self.assertNotIn(b"a secret order", file.read_bytes())

    def test_an_interrupted_swap_is_finished(self) -> None:
        self.server.stop()
        self.database.rename(f"{self.database}-rebuilt")
        self.server.start()
        self.assertEqual(contents(self.server), ORDERS)

    def test_a_crash_is_not_corruption(self) -> None:
        self.server.stop(signal.SIGKILL)
        self.server.start()
        self.assertEqual(contents(self.server), ORDERS)
        self.assertNotIn("database_corrupt", self.server.log.read_text())

    def test_another_schema_is_not_corruption(self) -> None:
        self.server.stop()
        for version, advice in ((14, "newer version"), (4, "meshctl migrate")):
            with closing(sqlite3.connect(self.database)) as database:
                database.execute(f"PRAGMA user_version = {version}")
            before = self.database.read_bytes()
            self.assertIn(advice, self.refusal())
            self.assertEqual(self.database.read_bytes(), before)

    def test_a_corrupt_identity_file_names_the_next_step(self) -> None:
        self.server.stop()
        for name in ("node.key", "link.key", "certificate", "root", "mesh.secret"):
            with self.subTest(name):
                file = self.server.data / name
                original = file.read_bytes()
                file.write_bytes(b"")
                message = self.refusal()
                file.write_bytes(original)
                self.assertRegex(message, f"{name}.*meshctl replace")

    def test_readiness_follows_free_space_without_writes(self) -> None:
        filler = self.mount_small_disk("small") / "filler"
        small = self.mesh.join("small", "s1")
        small.start("--store-volatile", "--mesh-seeds", self.server.address)
        wait_for_readiness(small, 200)
        small.stop()
        self.server.stop()
        small.start("--store-volatile")
        wait_for_checkpoint(small)
        with self.assertRaises(OSError):
            filler.write_bytes(bytes(16 << 20))
        wait_for_readiness(small, 503)
        filler.unlink()
        wait_for_readiness(small, 200)
        self.assertNotIn("database_corrupt", small.log.read_text())

    def test_a_revoked_server_is_not_ready(self) -> None:
        till = self.mesh.join("till", "s1")
        till.start("--mesh-seeds", self.server.address)
        eventually(lambda: contents(till) == ORDERS, "replication")
        wait_for_readiness(till, 200)
        self.server.ctl("revoke", "s1/till", f"--keys={self.mesh.keys}", "--erase", "--confirm=till")
        wait_for_readiness(till, 503)
        self.assertRegex(till.ctl("check", check=False).stdout, "^CRITICAL.*revoked")
