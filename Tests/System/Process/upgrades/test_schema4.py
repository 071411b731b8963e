# SPDX-License-Identifier: Apache-2.0
"""meshctl migrate on data written by release bf53ad9, compared with that release's own responses."""

import json
import os
import sqlite3
import subprocess
import unittest
from contextlib import closing
from pathlib import Path
from typing import Any

from harness import TOP, ExitCode, Sandbox, Server, eventually

FIXTURE: Path = TOP / "Tests/Compatibility/Releases/bf53ad9"
EXPECTED: dict[str, Any] = json.loads((FIXTURE / "expected.json").read_text())


def versions(server: Server, path: str) -> list[dict[str, Any]]:
    fields = ("text", "base64", "content_type", "deleted", "written_ms")
    found = server.http("GET", f"/v1/records/{path}?site=s1&siblings=all").json().get("records", [])
    return [{name: version[name] for name in fields if name in version} for version in found]


def states(server: Server) -> dict[str, str]:
    return {peer["node"]: peer["state"] for peer in server.admin("GET", "/v1/peers").json()["peers"]}


def migrate(server: Server, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    return server.ctl("migrate", "--data", server.data, "--keys=keys", *flags, check=check)


class Schema4(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.sandbox = self.enterContext(Sandbox())
        subprocess.run(["tar", "--no-same-owner", "-xpf", FIXTURE / "data.tar.xz", "-C", self.sandbox.path], check=True)
        self.servers = [Server(self.sandbox, name) for name in ("centre", "till", "stale")]
        self.centre, self.till, self.stale = self.servers

    def assert_unchanged(self, server: Server) -> None:
        expected = EXPECTED["alone"][server.name]["records"]
        self.assertEqual({path: versions(server, path) for path in expected}, expected)

    def assert_converges(self, server: Server, expected: dict[str, Any]) -> None:
        def comparable(records: dict[str, Any]) -> dict[str, Any]:
            # Each server lists the entries of one log key in the order it received them.
            return {path: sorted(all, key=lambda version: version["written_ms"]) for path, all in records.items()}

        def actual() -> dict[str, Any]:
            return comparable({path: versions(server, path) for path in expected})

        try:
            eventually(lambda: actual() == comparable(expected), f"the records of {server.name}")
        finally:
            self.assertEqual(actual(), comparable(expected))

    def test_each_server_answers_as_before_without_peers(self) -> None:
        for server in self.servers:
            before = EXPECTED["alone"][server.name]
            migrate(server)
            server.start()
            self.assert_unchanged(server)
            self.assertEqual(server.admin("GET", "/v1/status").json()["id"], before["id"])
            self.assertEqual(server.http("GET", "/content/signage/").body.decode(), before["page"])
            namespaces = server.admin("GET", "/v1/namespaces").json()["namespaces"]
            for old, new in zip(before["namespaces"], namespaces, strict=True):
                self.assertLessEqual(old.items(), new.items())
            self.assertEqual(states(server)["retired"], "left")
            server.stop()

    def test_unsynchronised_servers_converge_as_the_old_release_did(self) -> None:
        for server in self.servers:
            migrate(server)
        self.centre.start()
        self.centre.ctl("put", "menu", "edited-offline", "2")
        expected = EXPECTED["merged"] | {"menu/edited-offline": versions(self.centre, "menu/edited-offline")}
        self.assertEqual(len(expected["menu/edited-offline"]), 1)
        new = Server(self.sandbox, "new")
        new.ctl("ticket", "create", "--keys=keys", "--site=hq", "--central", "--node=new", "--out=ticket")
        new.ctl("join", "ticket")
        everyone = [*self.servers, new]
        for server in everyone[1:]:
            server.start("--mesh-seeds", self.centre.address)
        for server in everyone:
            self.assert_converges(server, expected)

        self.stale.ctl("put", "notes", "conflict", "resolved")
        resolved = versions(self.stale, "notes/conflict")
        self.assertEqual(len(resolved), 1)
        for server in everyone:
            self.assert_converges(server, {"notes/conflict": resolved})
        # The stale server has discarded two writes of the revoked one.
        (incident,) = eventually(lambda: self.centre.admin("GET", "/v1/incidents").json()["incidents"], "the incident")
        self.assertEqual((incident["kind"], incident["server"]), ("discarded", "s1/stolen.schema4"))

        def count() -> int:
            return self.centre.admin("GET", f"/v1/incidents/{incident['id']}").json()["count"]

        eventually(lambda: count() == 2, "both writes")
        self.centre.ctl("incidents", "ack", incident["id"])
        eventually(
            lambda: all(s.ctl("check", check=False).returncode == ExitCode.SUCCESS for s in everyone), "healthy servers"
        )
        eventually(lambda: len({s.ctl("digest", "notes@all").stdout for s in everyone}) == 1, "equal digests")
        self.assertEqual(states(self.stale)["stolen"], "revoked")
        self.assertEqual(states(new)["till.schema4"], "left")

    def test_tokens_keep_their_grants(self) -> None:
        migrate(self.till)
        self.till.start()
        for token, method, path, status in (
            ("valid", "GET", "menu/kept", 200),
            ("valid", "PUT", "orders/new", 201),
            ("valid", "GET", "notes/till", 403),
            ("withdrawn", "GET", "menu/kept", 401),
        ):
            headers = {"Authorization": "Bearer " + (self.sandbox.path / token).read_text().strip()}
            self.assertEqual(self.till.http(method, f"/v1/records/{path}", headers=headers).status, status)

    def test_a_revoked_server_stays_excluded(self) -> None:
        stolen = Server(self.sandbox, "stolen")
        migrate(self.centre)
        migrate(stolen)
        self.centre.start()
        stolen.start("--mesh-seeds", self.centre.address)
        eventually(lambda: stolen.http("PUT", "/v1/records/notes/vandalised", b"x").status == 403, "the revocation")
        self.assert_unchanged(self.centre)

    def test_the_old_keys_publish_define_and_rotate(self) -> None:
        centre = self.centre
        migrate(centre)
        centre.start()
        centre.ctl("content", "rollback", "signage")
        eventually(lambda: centre.http("GET", "/content/signage/").body == b"summer", "the rollback")
        (self.sandbox.path / "site").mkdir()
        (self.sandbox.path / "site/index.html").write_text("winter")
        centre.ctl("content", "publish", "signage", "site", "--keys=keys")
        eventually(lambda: centre.http("GET", "/content/signage/").body == b"winter", "the new release")
        policy = ("--audience=all", "--writers=any", "--merge=register")
        centre.ctl("namespace", "create", "menu", "--keys=keys", "--change", *policy, "--yes")
        centre.ctl("revoke", "till.schema4", "--keys=keys", "--confirm=till.schema4")
        centre.ctl("keys", "rotate", "enrol", "--keys=keys", "--confirm=test")
        centre.stop()
        centre.start()
        self.assert_unchanged(centre)
        self.assertIn("keys were rotated", migrate(self.till, check=False).stderr)

    def test_an_interrupted_run_is_repeatable_and_keeps_the_old_database(self) -> None:
        data = self.centre.data
        original = (data / "mesh.sqlite").read_bytes()
        # What a crash just before the final rename leaves behind.
        (data / "migrating").mkdir()
        (data / "migrating/mesh.sqlite").write_bytes(b"incomplete")
        os.link(data / "mesh.sqlite", data / "mesh-schema4.sqlite")
        migrate(self.centre)
        self.assertIn("nothing to convert", migrate(self.centre).stdout)
        self.assertEqual((data / "mesh-schema4.sqlite").read_bytes(), original)
        self.assertFalse((data / "migrating").exists())
        self.centre.start()
        self.assert_unchanged(self.centre)
        self.assertIn("in use", migrate(self.centre, check=False).stderr)

    def test_a_corrupt_record_is_reported_and_restored_by_a_peer(self) -> None:
        with closing(sqlite3.connect(self.till.data / "mesh.sqlite")) as database, database:
            (record,) = database.execute("SELECT bytes FROM record WHERE key = 'kept'").fetchone()
            database.execute("UPDATE record SET bytes = ? WHERE key = 'kept'", [record[:-2] + b"9\0"])
        refused = migrate(self.till, check=False)
        self.assertEqual(refused.returncode, ExitCode.ERROR)
        self.assertIn("menu@all: 1 of 6 records are corrupt", refused.stderr)
        migrate(self.till, "--skip-invalid")
        migrate(self.centre)
        self.till.start()
        self.assertEqual(versions(self.till, "menu/kept"), [])
        self.centre.start("--mesh-seeds", self.till.address)
        self.assert_converges(self.till, EXPECTED["alone"]["till"]["records"])

    def test_a_server_with_an_unreadable_database_is_refilled_by_a_peer(self) -> None:
        database = self.till.data / "mesh.sqlite"
        with database.open("r+b") as file:
            file.seek(4088)  # Where release 2662e05 writes the first page's checksum.
            file.write(b"@" * 8)
        self.assertIn("Restore a backup", migrate(self.till, check=False).stderr)
        database.unlink()
        migrate(self.centre)
        self.centre.start()
        self.till.start("--mesh-seeds", self.centre.address)
        self.assert_converges(self.till, EXPECTED["alone"]["centre"]["records"])

    def test_keys_of_another_mesh_are_refused(self) -> None:
        self.centre.ctl("mesh", "create", "other", "--name=test")
        self.assertIn("another mesh", self.centre.ctl("migrate", "--keys=other", check=False).stderr)

    def test_a_refused_start_does_not_harm_the_data(self) -> None:
        # 'stale' was killed, so its data is still in the write-ahead log.
        for server in (self.centre, self.stale):
            refused = self.sandbox.run("meshd", *server.flags, check=False)
            self.assertIn("schema 4", refused.stderr)
            self.assertIn("meshctl migrate", refused.stderr)
            migrate(server)
            server.start()
            self.assert_unchanged(server)
            server.stop()

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_root_leaves_the_files_to_the_service_user(self) -> None:
        self.sandbox.path.chmod(0o711)
        subprocess.run(["chown", "-R", "65534:65534", self.stale.data], check=True)
        migrate(self.stale)
        self.assertEqual({path.stat().st_uid for path in self.stale.data.iterdir()}, {65534})
