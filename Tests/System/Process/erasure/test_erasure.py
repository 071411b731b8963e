# SPDX-License-Identifier: Apache-2.0
"""Erased keys and values leave every file of every server."""

import json
import os
import pty
import random
import re
import shutil
import subprocess
import threading
import unittest
from pathlib import Path

import pytest
from harness import Mesh, Sandbox, eventually, find_bytes, old_programs

FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)


def put(server, path, value):
    response = server.http("PUT", f"/v1/records/{path}", value)
    assert response.status in (200, 201), response.body


def status(server, path):
    return server.http("GET", f"/v1/records/{path}").status


def batch(server, namespace, writes):
    response = server.http("POST", "/v1/batch", {"namespace": namespace, "writes": writes})
    assert response.status == 200, response.body


class Fleet(unittest.TestCase):
    """A centre and one shop, shared by the tests of a class."""

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.centre, cls.shop = cls.mesh.join("centre"), cls.mesh.join("shop", "s1")
        cls.centre.start()
        cls.link(cls.shop)

    @classmethod
    def link(cls, server):
        server.start("--mesh-seeds", cls.centre.address)

    def namespace(self, name, merge="register", audience="all"):
        writers = "central" if audience == "all" else "any"
        self.mesh.namespace(self.centre, name, merge, audience, writers)
        eventually(lambda: status(self.shop, name) == 200, "the policy")

    def erase(self, *arguments, check=True):
        return self.centre.ctl("erase", *arguments, f"--keys={self.mesh.keys}", check=check)

    def submit(self, *arguments):
        """Return the IDs of the erasures."""
        lines = self.erase(*arguments, "--yes").stdout.splitlines()
        return [line.split()[1] for line in lines if line.startswith("erasure ")]

    def states(self, erasure):
        view = self.centre.admin("GET", f"/v1/erasures/{erasure}").json()
        return {server["name"]: server["state"] for server in view["servers"]}

    def await_states(self, erasure, expected):
        eventually(lambda: self.states(erasure) == expected, f"the states {expected}")

    def await_bytes(self, server, needles):
        def has_all():
            return set().union(*find_bytes(server.data, needles).values()) == {text.encode() for text in needles}

        eventually(has_all, f"{needles} in the files of {server.name}")

    def assert_gone(self, servers, needles):
        for server in servers:
            self.assertEqual(find_bytes(server.data, needles), {}, server.name)


class ErasingKeys(Fleet):
    def test_deleted_letters_are_erased_once_and_only_where_a_bridge_reports(self):
        letter = f"b/in/{'a' * 32}"
        for name in ("jobs", "state", "diners"):
            self.namespace(name, audience="site")
        report = {"bridge": "b", "connector": "in", "direction": "source", "type": "mqtt", "state": "stopped"}
        report |= {"lag_events": 0, "lag_seconds": 0, "dead_letters": 0, "updated_ms": 1}
        put(self.shop, "state/status/b/in", report)
        for name in ("jobs", "state"):
            put(self.shop, f"{name}/payload/{letter}/0", 1)
            put(self.shop, f"{name}/dead/{letter}", 1)
            deletion = self.shop.http("DELETE", f"/v1/records/{name}/dead/{letter}?ack=central&wait=30s")
            self.assertEqual(deletion.status, 200)
        for scopes in (["state@site/s1"], []):
            result = self.erase("diners", "dora", "--site=s1", "--yes", "--wait=60")
            self.assertEqual(re.findall("for dead letters in (.*)", result.stderr), scopes)
        self.assertEqual([status(self.shop, f"{name}/payload/{letter}/0") for name in ("jobs", "state")], [200, 404])

    def test_every_merge_kind(self):
        for merge in ("register", "fields", "counter", "log"):
            self.namespace(merge, merge, "site")
        for version in range(3):
            put(self.shop, "register/alice-key", {"name": f"alice-value-{version}"})
        put(self.shop, "register/alice-deleted", {"name": "alice-deleted-value"})
        self.shop.http("DELETE", "/v1/records/register/alice-deleted")
        put(self.shop, "fields/alice-profile", {"alice-field": "alice-street"})
        self.shop.http("POST", "/v1/records/counter/alice-points/increment", {"by": 5}, {"Idempotency-Key": "1"})
        put(self.shop, "log/alice-order", {"item": "alice-item" * 2000})
        put(self.shop, "log/bob-order", {"item": "bob-item"})
        needles = ["alice-key", "alice-value-2", "alice-deleted", "alice-street", "alice-points", "alice-item"]
        for server in (self.shop, self.centre):
            self.await_bytes(server, needles)
        self.await_bytes(self.shop, ["alice-value-0", "alice-deleted-value"])
        # A record's bytes are in the files before its commit ends, and an erasure needs a committed match.
        for path in ("register/alice-key", "fields/alice-profile", "counter/alice-points", "log/bob-order"):
            eventually(lambda path=path: status(self.centre, f"{path}?site=s1") == 200, f"{path} at the centre")

        self.submit("register", "alice-key", "alice-deleted")
        self.submit("fields", "alice-profile")
        self.submit("counter", "alice-points")
        self.submit("log", "--prefix=alice-")
        self.centre.ctl("erasures", "--wait=60")

        self.assert_gone([self.centre, self.shop], ["alice"])
        for server in (self.centre, self.shop):
            self.assertNotIn("alice", server.log.read_text())
            self.assertEqual(server.http("GET", "/v1/records/log/bob-order?site=s1").json(), {"item": "bob-item"})
        put(self.shop, "log/alice-order", {"item": "again"})
        eventually(lambda: status(self.centre, "log/alice-order?site=s1") == 200, "the new entry")

    def test_scattered_keys_of_an_indexed_namespace_under_load(self):
        self.namespace("people")
        self.centre.ctl("index", "create", "people", "name", "--text=name")
        self.centre.http("GET", "/v1/records/people?text=x")
        numbers = random.Random(1).sample(range(10**6), 900)
        keys = [f"{number}-{'gone' if index % 3 == 0 else 'kept'}key" for index, number in enumerate(numbers)]
        for start in range(0, len(keys), 300):
            writes = [
                {"op": "put", "key": key, "value": {"name": "x " + key.replace("key", "name")}}
                for key in keys[start : start + 300]
            ]
            batch(self.centre, "people", writes)

        def count(server):
            return server.http("GET", "/v1/records/people?name=gt.a&total=true&limit=1").json().get("total")

        for server in (self.centre, self.shop):
            eventually(lambda server=server: count(server) == 900, "the index")
            self.assertTrue(any(name.startswith("index") for name in find_bytes(server.data, ["gonename"])))

        stop, statuses = threading.Event(), []

        def work():
            while not stop.wait(0.02):
                key = f"9-new-{len(statuses)}"
                statuses.append(self.centre.http("PUT", f"/v1/records/people/{key}", {"name": "new"}).status)
                statuses.append(status(self.centre, "people?text=keptname&limit=1"))

        worker = threading.Thread(target=work)
        worker.start()
        try:
            self.erase("people", *keys[::3], "--yes", "--wait=90")
            self.assert_gone([self.centre, self.shop], ["gonekey", "gonename"])
        finally:
            stop.set()
            worker.join()
        self.assertEqual(set(statuses), {200, 201})
        for server in (self.centre, self.shop):
            eventually(lambda server=server: count(server) == 600 + len(statuses) // 2, "the rebuilt index")

    def test_restoring_values_from_an_older_backup_leaves_erased_keys_out(self):
        self.namespace("guests")
        for key in ("erased", "rewritten", "deleted"):
            put(self.centre, f"guests/{key}", "old")
        backup = self.sandbox.path / "guests.tar"
        self.centre.ctl("backup", backup)
        self.erase("guests", "erased", "rewritten", "--yes", "--wait=60")
        put(self.centre, "guests/rewritten", "new")
        self.centre.http("DELETE", "/v1/records/guests/deleted")
        result = self.centre.ctl("restore", backup, "--namespace=guests", "--yes")
        records = self.centre.http("GET", "/v1/records/guests").json()["records"]
        self.assertEqual({one["key"]: one["value"] for one in records}, {"deleted": "old", "rewritten": "new"})
        self.assertIn("leaving out 2 erased keys of guests@all", result.stderr)

    def test_preview_confirmation_and_refusals(self):
        self.namespace("notes", audience="site")
        self.namespace("shared")
        put(self.shop, "notes/carol", "at the shop")
        put(self.centre, "notes/carol", "at the centre")
        eventually(lambda: status(self.centre, "notes/carol?site=s1") == 200, "the shop's note")
        before = self.centre.admin("GET", "/v1/erasures").json()["total"]

        preview = self.erase("notes", "carol", "typo", "--dry-run")
        rows = [line.split() for line in preview.stdout.splitlines()[1:]]
        self.assertEqual(rows, [["notes@site/hq", "1", "1", "carol"], ["notes@site/s1", "2", "1", "carol"]])
        self.assertIn("no match on this server: typo", preview.stderr)
        for arguments, code, text in [
            (["notes", "carol"], 64, "give --yes"),
            (["notes", "--yes"], 64, "either keys or --prefix"),
            (["notes", "--prefix", "", "--yes"], 64, "the prefix is empty"),
            (["notes", "--prefix", "x" * 513, "--yes"], 1, "1 to 512 bytes"),
            (["notes", "typo", "--yes"], 4, "give --site"),
            (["shared", "carol", "--site=s1", "--yes"], 1, "omit the site"),
            (["_mesh", "carol", "--yes"], 4, "_mesh"),
        ]:
            result = self.erase(*arguments, check=False)
            self.assertEqual((result.returncode, text in result.stderr), (code, True), result.stderr)
        self.assertIn("only a central server", self.shop.ctl("erase", "notes", "carol", check=False).stderr)
        selection = {"namespace": "notes", "keys": [str(number) for number in range(1001)]}
        self.assertEqual(self.centre.admin("POST", "/v1/erasure-previews", selection).json()["code"], "limit")
        self.assertEqual(self.centre.http("POST", "/v1/erasure-previews", selection).status, 403)
        self.assertEqual(self.centre.admin("POST", "/v1/erasures", b"junk").json()["code"], "erasure_refused")
        other = self.sandbox.path / "other-keys"
        self.sandbox.run("meshctl", "mesh", "create", other, "--name=other")
        foreign = self.centre.ctl("erase", "notes", "carol", "--yes", f"--keys={other}", check=False)
        self.assertIn("not signed by an operator of this mesh", foreign.stderr)
        self.assertEqual(self.answer_prompt("yes"), 1)
        self.assertEqual(self.centre.admin("GET", "/v1/erasures").json()["total"], before)

        self.assertEqual(self.answer_prompt("notes"), 0)
        eventually(lambda: status(self.shop, "notes/carol") == 404, "the erasure")
        self.assertEqual(status(self.centre, "notes/carol"), 200)

    def answer_prompt(self, answer):
        terminal, device = pty.openpty()
        self.addCleanup(os.close, terminal)
        self.addCleanup(os.close, device)
        os.write(terminal, f"{answer}\n".encode())
        options = [f"--keys={self.mesh.keys}", f"--data={self.centre.data}", "--site=s1"]
        command = [self.sandbox.programs / "meshctl", "erase", "notes", "carol", *options]
        return subprocess.run(command, stdin=device, env=self.sandbox.env, capture_output=True, timeout=60).returncode

    def test_the_activity_log_forgets_the_key(self):
        self.namespace("audited")
        for key in ("dave%20d", "erin"):
            self.centre.http("PUT", f"/v1/records/audited/{key}", b"x", {"Mesh-Audit": "1"})
        self.assertIn(b"dave", self.centre.admin("GET", "/v1/events").body)
        # More keys than one erasure can name.
        erasures = self.submit("audited", *map(str, range(1000)), "dave d")
        self.assertEqual(len(erasures), 2)
        self.centre.ctl("erasures", erasures[1], "--wait=60")
        events = self.centre.admin("GET", "/v1/events").body
        self.assertEqual((b"dave" in events, b"erin" in events), (False, True))


class AbsentServers(Fleet):
    def test_an_offline_server_and_a_restored_one(self):
        self.namespace("orders", "log", "site")
        put(self.shop, "orders/frank/1", "frank-sent")
        self.await_bytes(self.centre, ["frank-sent"])
        self.centre.stop()
        put(self.shop, "orders/frank/2", "frank-unsent")
        put(self.shop, "orders/grace/1", "unsent too")
        self.shop.stop()
        image = shutil.copytree(self.shop.data, self.sandbox.path / "image")
        shutil.copy(image / "mesh.sqlite", self.shop.data / "corrupt.sqlite")
        old_backup = Path(shutil.copy(image / "mesh.sqlite", self.shop.data / "mesh-schema4.sqlite"))

        self.centre.start()
        [erasure] = self.submit("orders", "--prefix=frank/")
        self.await_states(erasure, {"hq/centre": "done", "s1/shop": "pending"})
        self.assertRegex(self.centre.ctl("erasures", erasure, check=False).stdout, "pending +no receipt yet.*standby")
        waited = self.centre.ctl("erasures", "--wait=0", "-o", "json", check=False)
        self.assertEqual((waited.returncode, json.loads(waited.stdout)["erasures"][0]["confirmed"]), (2, 1))

        self.link(self.shop)
        self.await_states(erasure, {"hq/centre": "done", "s1/shop": "backup_remains"})
        old_backup.unlink()
        self.centre.ctl("erasures", erasure, "--wait=60")
        eventually(lambda: status(self.centre, "orders/grace/1?site=s1") == 200, "the order that was not erased")
        self.assert_gone([self.centre, self.shop], ["frank"])

        self.shop.stop()
        # The erasure must outlive the key that signed it.
        self.assertIn(erasure, self.centre.ctl("keys", "rotate", "enrol", "--confirm=test").stdout)
        self.centre.wait_for_log("meshd: ready", count=2)
        shutil.rmtree(self.shop.data)
        image.rename(self.shop.data)
        self.await_bytes(self.shop, ["frank-unsent"])
        self.link(self.shop)
        self.shop.wait_for_log("erasure_done")
        self.centre.ctl("erasures", erasure, "--wait=60")
        self.assert_gone([self.centre, self.shop], ["frank"])


class WrongClocks(Fleet):
    def start_with_clock(self, server, offset):
        # libfaketime hides the command line from a Swift program, so the settings go into the environment.
        ordinary = dict(self.sandbox.env)
        for name, _, value in (flag.removeprefix("--").partition("=") for flag in server.flags):
            self.sandbox.env["MESH_" + name.upper().replace("-", "_")] = value
        self.sandbox.env |= {"LD_PRELOAD": str(FAKETIME), "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        server.start()
        self.sandbox.env = ordinary

    def test_versions_from_the_future_are_erased_and_skew_is_refused(self):
        self.namespace("visits", audience="site")
        self.shop.stop()
        self.start_with_clock(self.shop, "+3h")
        put(self.shop, "visits/heidi", "heidi-first")
        put(self.shop, "visits/heidi-2", "heidi-live")
        self.shop.stop()
        self.link(self.shop)
        put(self.shop, "visits/heidi", "heidi-second")
        self.await_bytes(self.centre, ["heidi-second", "heidi-live"])
        eventually(lambda: status(self.centre, "visits/heidi?site=s1") == 200, "the centre's commit")
        self.erase("visits", "--prefix=heidi", "--yes", "--wait=60")
        self.assert_gone([self.centre, self.shop], ["heidi"])

        self.shop.stop()
        self.centre.stop()
        self.start_with_clock(self.centre, "-3h")
        refused = self.erase("visits", "ivan", "--site=s1", "--yes", check=False)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("ahead of the server's", refused.stderr)


@pytest.mark.release
class RollingUpgrade(Fleet):
    def test_an_old_server_keeps_replicating_and_erases_after_its_upgrade(self):
        self.namespace("members")
        self.namespace("points", "counter", "site")
        old, neighbour = self.mesh.join("old", "s2"), self.mesh.join("neighbour", "s2")
        old.programs = old_programs("2662e05")
        self.link(old)
        put(self.centre, "members/judy", "judy-value")
        self.await_bytes(old, ["judy-value"])
        # That release keeps the keys of a neighbour's increments in its idempotency table.
        neighbour.start("--mesh-seeds", old.address)
        eventually(lambda: status(neighbour, "points") == 200, "the policy")
        neighbour.http("POST", "/v1/records/points/judy/increment", {"by": 1}, {"Idempotency-Key": "1"})
        eventually(lambda: status(self.centre, "points/judy?site=s2") == 200, "the increment")
        self.await_bytes(old, ["points@site/s2 judy"])
        neighbour.stop()
        self.submit("points", "judy")

        self.assertIn("only after an upgrade: s2/old", self.erase("members", "judy", "--dry-run").stderr)
        [erasure] = self.submit("members", "judy")
        self.await_states(
            erasure, {"hq/centre": "done", "s1/shop": "done", "s2/neighbour": "pending", "s2/old": "too_old"}
        )
        for number in range(5):
            old.ctl("sync", check=False)
            put(self.centre, f"members/round-{number}", "later")
            eventually(lambda number=number: status(old, f"members/round-{number}") == 200, "a later write")
        # The two erased records come back only in the comparisons that were under way.
        metrics = self.centre.http("GET", "/metrics").body.decode()
        self.assertLess(int(re.search(r"^\w+purged_refused\w* (\d+)$", metrics, re.MULTILINE)[1]), 10)
        put(self.centre, "members/ken", "later")
        eventually(lambda: status(old, "members/ken") == 200, "a later write")
        self.assert_gone([self.centre, self.shop], ["judy"])

        old.stop()
        old.programs = self.sandbox.programs
        self.link(old)
        neighbour.start("--mesh-seeds", old.address)
        self.centre.ctl("erasures", "--wait=60")
        self.assert_gone([self.centre, self.shop, old, neighbour], ["judy"])
