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
from http import HTTPStatus
from pathlib import Path

import pytest
from harness import ExitCode, eventually, find_bytes

FOUND, GONE = HTTPStatus.OK, HTTPStatus.NOT_FOUND
FAKETIME = next(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"), None)


def put(server, path, value):
    response = server.http("PUT", f"/v1/records/{path}", value)
    assert response.status in (HTTPStatus.OK, HTTPStatus.CREATED), response.body


def status(server, path):
    return server.http("GET", f"/v1/records/{path}").status


def batch(server, namespace, writes):
    response = server.http("POST", "/v1/batch", {"namespace": namespace, "writes": writes})
    assert response.status == HTTPStatus.OK, response.body


class Fleet:
    """A centre and one shop."""

    def __init__(self, mesh):
        self.mesh = mesh
        self.sandbox = mesh.sandbox
        self.centre, self.shop = mesh.join("centre"), mesh.join("shop", "s1")
        self.centre.start()
        self.link(self.shop)

    def link(self, server):
        server.start("--mesh-seeds", self.centre.address)

    def namespace(self, name, merge="register", audience="all"):
        writers = "central" if audience == "all" else "any"
        self.mesh.namespace(self.centre, name, merge, audience, writers)
        eventually(lambda: status(self.shop, name) == FOUND, "the policy")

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

    def erasure_count(self):
        return self.centre.admin("GET", "/v1/erasures").json()["total"]


@pytest.fixture(scope="class")
def fleet(shared_mesh):
    return Fleet(shared_mesh)


def await_bytes(server, needles):
    def has_all():
        return set().union(*find_bytes(server.data, needles).values()) == {text.encode() for text in needles}

    eventually(has_all, f"{needles} in the files of {server.name}")


def assert_gone(servers, needles):
    for server in servers:
        assert find_bytes(server.data, needles) == {}, server.name


class TestErasingKeys:
    def test_deleted_letters_are_erased_once_and_only_where_a_bridge_reports(self, fleet):
        letter = f"b/in/{'a' * 32}"
        for name in ("jobs", "state", "diners"):
            fleet.namespace(name, audience="site")
        report = {"bridge": "b", "connector": "in", "direction": "source", "type": "mqtt", "state": "stopped"}
        report |= {"lag_events": 0, "lag_seconds": 0, "dead_letters": 0, "updated_ms": 1}
        put(fleet.shop, "state/status/b/in", report)
        for name in ("jobs", "state"):
            put(fleet.shop, f"{name}/payload/{letter}/0", 1)
            put(fleet.shop, f"{name}/dead/{letter}", 1)
            deletion = fleet.shop.http("DELETE", f"/v1/records/{name}/dead/{letter}?ack=central&wait=30s")
            assert deletion.status == HTTPStatus.OK
        for scopes in (["state@site/s1"], []):
            result = fleet.erase("diners", "dora", "--site=s1", "--yes", "--wait=60")
            assert re.findall("for dead letters in (.*)", result.stderr) == scopes
        assert [status(fleet.shop, f"{name}/payload/{letter}/0") for name in ("jobs", "state")] == [FOUND, GONE]

    def test_every_merge_kind(self, fleet):
        for merge in ("register", "fields", "counter", "log"):
            fleet.namespace(merge, merge, "site")
        for version in range(3):
            put(fleet.shop, "register/alice-key", {"name": f"alice-value-{version}"})
        put(fleet.shop, "register/alice-deleted", {"name": "alice-deleted-value"})
        fleet.shop.http("DELETE", "/v1/records/register/alice-deleted")
        put(fleet.shop, "fields/alice-profile", {"alice-field": "alice-street"})
        fleet.shop.http("POST", "/v1/records/counter/alice-points/increment", {"by": 5}, {"Idempotency-Key": "1"})
        put(fleet.shop, "log/alice-order", {"item": "alice-item" * 2000})
        put(fleet.shop, "log/bob-order", {"item": "bob-item"})
        needles = ["alice-key", "alice-value-2", "alice-deleted", "alice-street", "alice-points", "alice-item"]
        for server in (fleet.shop, fleet.centre):
            await_bytes(server, needles)
        await_bytes(fleet.shop, ["alice-value-0", "alice-deleted-value"])
        # A record's bytes are in the files before its commit ends, and an erasure needs a committed match.
        for path in ("register/alice-key", "fields/alice-profile", "counter/alice-points", "log/bob-order"):
            eventually(lambda path=path: status(fleet.centre, f"{path}?site=s1") == FOUND, f"{path} at the centre")

        fleet.submit("register", "alice-key", "alice-deleted")
        fleet.submit("fields", "alice-profile")
        fleet.submit("counter", "alice-points")
        fleet.submit("log", "--prefix=alice-")
        fleet.centre.ctl("erasures", "--wait=60")

        assert_gone([fleet.centre, fleet.shop], ["alice"])
        for server in (fleet.centre, fleet.shop):
            assert "alice" not in server.log.read_text()
            assert server.http("GET", "/v1/records/log/bob-order?site=s1").json() == {"item": "bob-item"}
        put(fleet.shop, "log/alice-order", {"item": "again"})
        eventually(lambda: status(fleet.centre, "log/alice-order?site=s1") == FOUND, "the new entry")

    def test_scattered_keys_of_an_indexed_namespace_under_load(self, fleet):
        fleet.namespace("people")
        fleet.centre.ctl("index", "create", "people", "name", "--text=name")
        fleet.centre.http("GET", "/v1/records/people?text=x")
        numbers = random.Random(1).sample(range(10**6), 900)
        keys = [f"{number}-{'gone' if index % 3 == 0 else 'kept'}key" for index, number in enumerate(numbers)]
        for start in range(0, len(keys), 300):
            writes = [
                {"op": "put", "key": key, "value": {"name": "x " + key.replace("key", "name")}}
                for key in keys[start : start + 300]
            ]
            batch(fleet.centre, "people", writes)

        def count(server):
            return server.http("GET", "/v1/records/people?name=gt.a&total=true&limit=1").json().get("total")

        for server in (fleet.centre, fleet.shop):
            eventually(lambda server=server: count(server) == 900, "the index")
            assert any(name.startswith("index") for name in find_bytes(server.data, ["gonename"]))

        stop, statuses = threading.Event(), []

        def work():
            while not stop.wait(0.02):
                key = f"9-new-{len(statuses)}"
                statuses.append(fleet.centre.http("PUT", f"/v1/records/people/{key}", {"name": "new"}).status)
                statuses.append(status(fleet.centre, "people?text=keptname&limit=1"))

        worker = threading.Thread(target=work)
        worker.start()
        try:
            fleet.erase("people", *keys[::3], "--yes", "--wait=90")
            assert_gone([fleet.centre, fleet.shop], ["gonekey", "gonename"])
        finally:
            stop.set()
            worker.join()
        assert set(statuses) == {HTTPStatus.OK, HTTPStatus.CREATED}
        for server in (fleet.centre, fleet.shop):
            eventually(lambda server=server: count(server) == 600 + len(statuses) // 2, "the rebuilt index")

    def test_restoring_values_from_an_older_backup_leaves_erased_keys_out(self, fleet):
        fleet.namespace("guests")
        for key in ("erased", "rewritten", "deleted"):
            put(fleet.centre, f"guests/{key}", "old")
        backup = fleet.sandbox.path / "guests.tar"
        fleet.centre.ctl("backup", backup)
        fleet.erase("guests", "erased", "rewritten", "--yes", "--wait=60")
        put(fleet.centre, "guests/rewritten", "new")
        fleet.centre.http("DELETE", "/v1/records/guests/deleted")
        result = fleet.centre.ctl("restore", backup, "--namespace=guests", "--yes")
        records = fleet.centre.http("GET", "/v1/records/guests").json()["records"]
        assert {one["key"]: one["value"] for one in records} == {"deleted": "old", "rewritten": "new"}
        assert "leaving out 2 erased keys of guests@all" in result.stderr

    def test_restoring_a_partly_erased_object_brings_back_its_later_fields(self, fleet):
        fleet.namespace("cards", merge="fields", audience="site")
        put(fleet.shop, "cards/eve", {"erased": 1})
        eventually(lambda: status(fleet.centre, "cards/eve?site=s1") == FOUND, "the card")
        fleet.shop.stop()
        fleet.erase("cards", "eve", "--yes")
        eventually(lambda: status(fleet.centre, "cards/eve?site=s1") == GONE, "the erasure")
        fleet.centre.stop()
        fleet.link(fleet.shop)
        put(fleet.shop, "cards/eve", {"erased": 1, "later": 2})
        backup = fleet.sandbox.path / "cards.tar"
        fleet.shop.ctl("backup", backup)
        fleet.shop.stop()
        fleet.centre.start()
        fleet.centre.ctl("restore", backup, "--namespace=cards", "--site=s1", "--yes")
        restored = fleet.centre.http("GET", "/v1/records/cards/eve?site=s1").json()
        fleet.link(fleet.shop)
        assert restored == {"later": 2}

    @pytest.fixture(scope="class")
    def notes(self, fleet):
        """The shop and the centre each have a note about Carol."""
        fleet.namespace("notes", audience="site")
        fleet.namespace("shared")
        put(fleet.shop, "notes/carol", "at the shop")
        put(fleet.centre, "notes/carol?site=hq", "at the centre")
        eventually(lambda: status(fleet.centre, "notes/carol?site=s1") == FOUND, "the shop's note")

    @pytest.fixture
    def no_erasure(self, fleet, notes):
        """The test fails if it submits an erasure."""
        before = fleet.erasure_count()
        yield
        assert fleet.erasure_count() == before

    def test_a_preview_lists_each_scope_and_names_a_key_without_a_match(self, fleet, no_erasure):
        preview = fleet.erase("notes", "carol", "typo", "--dry-run")
        rows = [line.split() for line in preview.stdout.splitlines()[1:]]
        assert rows == [["notes@site/hq", "1", "1", "carol"], ["notes@site/s1", "2", "1", "carol"]]
        assert "no match on this server: typo" in preview.stderr

    REFUSALS = {
        "no confirmation": (["notes", "carol"], ExitCode.ERROR, "add --yes"),
        "no selection": (["notes", "--yes"], ExitCode.USAGE, "either keys or --prefix"),
        "an empty prefix": (["notes", "--prefix", "", "--yes"], ExitCode.USAGE, "the prefix is empty"),
        "a long prefix": (["notes", "--prefix", "x" * 513, "--yes"], ExitCode.ERROR, "1 to 512 bytes"),
        "no match at any site": (["notes", "typo", "--yes"], ExitCode.NOT_FOUND, "give --site"),
        "a site in a shared namespace": (["shared", "carol", "--site=s1", "--yes"], ExitCode.ERROR, "omit the site"),
        "a system namespace": (["_mesh", "carol", "--yes"], ExitCode.NOT_FOUND, "_mesh"),
    }

    @pytest.mark.parametrize(("arguments", "code", "text"), REFUSALS.values(), ids=REFUSALS)
    def test_the_command_refuses(self, fleet, no_erasure, arguments, code, text):
        result = fleet.erase(*arguments, check=False)
        assert result.returncode == code, result.stderr
        assert text in result.stderr

    def test_a_shop_cannot_erase(self, fleet, no_erasure):
        assert "only a central server" in fleet.shop.ctl("erase", "notes", "carol", check=False).stderr

    TOO_MANY_KEYS = {"namespace": "notes", "keys": [str(number) for number in range(1001)]}

    def test_a_preview_takes_at_most_1000_keys(self, fleet, no_erasure):
        assert fleet.centre.admin("POST", "/v1/erasure-previews", self.TOO_MANY_KEYS).json()["code"] == "limit"

    def test_an_application_gets_no_preview(self, fleet, no_erasure):
        assert fleet.centre.http("POST", "/v1/erasure-previews", self.TOO_MANY_KEYS).status == HTTPStatus.FORBIDDEN

    def test_a_malformed_erasure_is_refused(self, fleet, no_erasure):
        assert fleet.centre.admin("POST", "/v1/erasures", b"junk").json()["code"] == "erasure_refused"

    def test_the_keys_of_another_mesh_are_refused(self, fleet, no_erasure):
        other = fleet.sandbox.path / "other-keys"
        fleet.sandbox.run("meshctl", "mesh", "create", other, "--name=other")
        foreign = fleet.centre.ctl("erase", "notes", "carol", "--yes", f"--keys={other}", check=False)
        assert "not signed by an operator of this mesh" in foreign.stderr

    def answer_prompt(self, fleet, answer):
        options = [f"--keys={fleet.mesh.keys}", f"--data={fleet.centre.data}", "--site=s1"]
        command = [fleet.sandbox.programs / "meshctl", "erase", "notes", "carol", *options]
        terminal, device = pty.openpty()
        try:
            os.write(terminal, f"{answer}\n".encode())
            return subprocess.run(
                command, stdin=device, env=fleet.sandbox.env, capture_output=True, timeout=60
            ).returncode
        finally:
            os.close(terminal)
            os.close(device)

    def test_yes_does_not_answer_the_prompt(self, fleet, no_erasure):
        assert self.answer_prompt(fleet, "yes") == ExitCode.ERROR

    def test_the_name_of_the_namespace_confirms_an_erasure_at_one_site(self, fleet, notes):
        assert self.answer_prompt(fleet, "notes") == ExitCode.SUCCESS
        eventually(lambda: status(fleet.shop, "notes/carol") == GONE, "the erasure")
        assert status(fleet.centre, "notes/carol") == FOUND

    def test_the_activity_log_forgets_the_key(self, fleet):
        fleet.namespace("audited")
        for key in ("dave%20d", "erin"):
            fleet.centre.http("PUT", f"/v1/records/audited/{key}", b"x", {"Mesh-Audit": "1"})
        assert b"dave" in fleet.centre.admin("GET", "/v1/events").body
        # More keys than one erasure can name.
        erasures = fleet.submit("audited", *map(str, range(1000)), "dave d")
        assert len(erasures) == 2
        fleet.centre.ctl("erasures", erasures[1], "--wait=60")
        events = fleet.centre.admin("GET", "/v1/events").body
        assert b"dave" not in events
        assert b"erin" in events


class TestAnOfflineServer:
    @pytest.fixture(scope="class")
    def image(self, fleet):
        """The shop stops with one of Frank's orders sent and one unsent. This is a copy of its directory."""
        fleet.namespace("orders", "log", "site")
        put(fleet.shop, "orders/frank/1", "frank-sent")
        await_bytes(fleet.centre, ["frank-sent"])
        fleet.centre.stop()
        put(fleet.shop, "orders/frank/2", "frank-unsent")
        put(fleet.shop, "orders/grace/1", "unsent too")
        fleet.shop.stop()
        image = shutil.copytree(fleet.shop.data, fleet.sandbox.path / "image")
        for leftover in ("corrupt.sqlite", "mesh-schema4.sqlite"):
            shutil.copy(image / "mesh.sqlite", fleet.shop.data / leftover)
        return image

    @pytest.fixture(scope="class")
    def erasure(self, fleet, image):
        fleet.centre.start()
        [erasure] = fleet.submit("orders", "--prefix=frank/")
        fleet.await_states(erasure, {"hq/centre": "done", "s1/shop": "pending"})
        return erasure

    def test_the_status_says_what_is_pending(self, fleet, erasure):
        assert re.search("pending +no receipt yet.*standby", fleet.centre.ctl("erasures", erasure, check=False).stdout)

    def test_a_wait_ends_with_only_the_centre_confirmed(self, fleet, erasure):
        waited = fleet.centre.ctl("erasures", "--wait=0", "-o", "json", check=False)
        assert waited.returncode == ExitCode.DEGRADED
        assert json.loads(waited.stdout)["erasures"][0]["confirmed"] == 1

    @pytest.fixture(scope="class")
    def returned(self, fleet, erasure):
        """The shop confirms only once an operator has deleted the backup of its migration."""
        fleet.link(fleet.shop)
        fleet.await_states(erasure, {"hq/centre": "done", "s1/shop": "backup_remains"})
        (fleet.shop.data / "mesh-schema4.sqlite").unlink()
        fleet.centre.ctl("erasures", erasure, "--wait=60")

    def test_on_its_return_it_sends_only_what_was_not_erased(self, fleet, returned):
        eventually(lambda: status(fleet.centre, "orders/grace/1?site=s1") == FOUND, "the order that was not erased")
        assert_gone([fleet.centre, fleet.shop], ["frank"])

    def test_it_erases_again_after_a_restore_although_the_signing_key_was_rotated(
        self, fleet, image, erasure, returned
    ):
        fleet.shop.stop()
        assert erasure in fleet.centre.ctl("keys", "rotate", "enrol", "--confirm=test").stdout
        fleet.centre.wait_for_log("meshd: ready", count=2)
        shutil.rmtree(fleet.shop.data)
        image.rename(fleet.shop.data)
        await_bytes(fleet.shop, ["frank-unsent"])
        fleet.link(fleet.shop)
        fleet.shop.wait_for_log("erasure_done")
        fleet.centre.ctl("erasures", erasure, "--wait=60")
        assert_gone([fleet.centre, fleet.shop], ["frank"])


class TestWrongClocks:
    def start_with_clock(self, fleet, server, offset):
        # libfaketime hides the command line from a Swift program, so the settings go into the environment.
        ordinary = dict(fleet.sandbox.env)
        for name, _, value in (flag.removeprefix("--").partition("=") for flag in server.flags):
            fleet.sandbox.env["MESH_" + name.upper().replace("-", "_")] = value
        fleet.sandbox.env |= {"LD_PRELOAD": str(FAKETIME), "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        server.start()
        fleet.sandbox.env = ordinary

    def test_versions_from_the_future_are_erased_and_skew_is_refused(self, fleet):
        fleet.namespace("visits", audience="site")
        fleet.shop.stop()
        self.start_with_clock(fleet, fleet.shop, "+3h")
        put(fleet.shop, "visits/heidi", "heidi-first")
        put(fleet.shop, "visits/heidi-2", "heidi-live")
        fleet.shop.stop()
        fleet.link(fleet.shop)
        put(fleet.shop, "visits/heidi", "heidi-second")
        await_bytes(fleet.centre, ["heidi-second", "heidi-live"])
        eventually(lambda: status(fleet.centre, "visits/heidi?site=s1") == FOUND, "the centre's commit")
        fleet.erase("visits", "--prefix=heidi", "--yes", "--wait=60")
        assert_gone([fleet.centre, fleet.shop], ["heidi"])

        fleet.shop.stop()
        fleet.centre.stop()
        self.start_with_clock(fleet, fleet.centre, "-3h")
        refused = fleet.erase("visits", "ivan", "--site=s1", "--yes", check=False)
        assert refused.returncode == ExitCode.ERROR
        assert "ahead of the server's" in refused.stderr
