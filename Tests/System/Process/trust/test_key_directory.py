# SPDX-License-Identifier: Apache-2.0
"""Outdated copies of the key directory, and what a rotation of the enrol key keeps."""

import json
import re
import shutil
import unittest

import pytest
from harness import ExitCode, Mesh, Sandbox, Server, eventually
from harness.commands import describe

from ..changes.test_feed import put_all
from ..retention.test_retention import keys, policy, rows


class Keys(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.centre.start()

    def copy(self):
        return shutil.copytree(self.mesh.keys, self.sandbox.path / "old")

    def rotate(self, role, *options):
        return self.centre.ctl("keys", "rotate", role, "--confirm=test", *options)

    def refresh(self, *options):
        return self.centre.ctl("keys", "refresh", "--keys=old", *options, check=False)

    def epoch(self, server):
        return server.admin("GET", "/v1/root").json()["secret_epoch"]

    def link(self, server):
        server.start("--mesh-seeds", self.centre.address)
        server.wait_until_caught_up()


class TestEveryCommandNoticesANewerRootDocument:
    REFUSED = {
        "approve": "aaaa",
        "erase": "menu soup --yes",
        "fleet apply": "",
        "fleet diff": "",
        "fleet export": "",
        "group add": "north s1 --force",
        "group remove": "north s1 --force",
        "namespace create": "new --audience=all --writers=any --merge=log",
        "namespace drop": "menu --confirm=menu",
        "namespace retire": "menu --delete --confirm=menu",
        "namespace set": "menu --ack=central",
        "partition add": "p1=127.0.0.1:1 --range=0000-7fff --out=ticket",
        "partition split": "hq --into=p1=127.0.0.1:1 --out-dir=tickets",
        "replace": "hq/centre --confirm=centre --out=ticket",
        "seeds set": "127.0.0.1:1",
        "keys merge": "",
        "keys rotate": "secret --confirm=test",
    }
    WARNED = {
        "content publish": "signs missing",
        "content rollback": "signs 1.2",
        "content rotate": "signs",
        "erasures": "",
        "keys send": "",
        "keys status": "",
        "revoke": "hq/centre --dry-run",
        "site close": "s1",
        "ticket cancel": "--older-than=9",
        "ticket list": "",
        "upgrade pause": "",
        "upgrade publish": "missing.deb",
    }
    # The 'site' commands sign only with the TLS authority, which the mesh does not know.
    # 'restore' signs nothing, and an old backup needs old keys.
    UNCHECKED = {"keys refresh", "restore", "site certificate", "site renew-certificates", "context add"}

    @pytest.fixture(scope="class")
    def centre(self, shared_mesh):
        """Its enrol key was rotated after the keys were copied to `old`."""
        centre = shared_mesh.join("centre")
        centre.start()
        shared_mesh.namespace(centre, "menu", "register")
        put_all(centre, "menu", ["soup"])
        shutil.copytree(shared_mesh.keys, centre.sandbox.path / "old")
        centre.ctl("keys", "rotate", "enrol", "--confirm=test")
        (centre.sandbox.path / "fleet.yaml").write_text("{}")
        return centre

    def run_with_old_keys(self, centre, command, arguments):
        result = centre.ctl(*f"{command} {arguments} --keys=old".split(), check=False)
        assert re.search("old is outdated.*meshctl keys refresh", result.stdout + result.stderr)
        assert keys(centre, "menu", site=None) == ["soup"]
        assert not (centre.sandbox.path / "ticket").exists()
        return result

    @pytest.mark.parametrize("command", REFUSED)
    def test_it_refuses(self, centre, command):
        assert "nothing was done" in self.run_with_old_keys(centre, command, self.REFUSED[command]).stderr

    @pytest.mark.parametrize("command", WARNED)
    def test_it_only_warns(self, centre, command):
        assert "nothing was done" not in self.run_with_old_keys(centre, command, self.WARNED[command]).stderr

    def test_the_tables_have_every_command_that_takes_keys_and_a_server(self, sandbox):
        dump = json.loads(sandbox.run("meshctl", "--experimental-dump-help").stdout)
        options = "\n".join(describe(dump["command"]))
        keyed, connected = (
            set(re.findall(f"option meshctl (.*) --{flag}$", options, re.M)) for flag in ("keys", "url")
        )
        assert keyed & connected == {*self.REFUSED, *self.WARNED, *self.UNCHECKED}


class OutdatedCopy(Keys):
    def test_the_secret_continues_from_the_epoch_of_the_mesh(self):
        self.copy()
        first = self.rotate("secret")
        second = self.rotate("secret", "--keys=old")
        self.assertEqual(self.epoch(self.centre), 3)
        self.assertEqual([first.stdout, second.stdout], [f"the mesh secret is at epoch {n}\n" for n in (2, 3)])
        self.assertIn("old is outdated", second.stderr)
        self.assertIn("lacks the mesh secret of epoch 2", self.rotate("enrol", "--keys=old", "--dry-run").stdout)

        remote = self.centre.ctl("keys", "refresh", "--url", self.url(), "--token-file=token", check=False)
        self.assertEqual(remote.returncode, ExitCode.DEGRADED)
        self.assertIn("secret of epoch 3 is missing", remote.stdout)
        self.assertIn("epoch 3 (was 2)", self.centre.ctl("keys", "refresh").stdout)
        self.assertEqual(self.refresh().returncode, ExitCode.SUCCESS)
        self.assertEqual(*((self.sandbox.path / name / "secrets").read_bytes() for name in ("keys", "old")))

    def url(self):
        self.centre.ctl("token", "create", "--name=keys", "--allow=_mesh:w", "--allow=_revoked:w", "--out=token")
        return f"http://127.0.0.1:{self.centre.http_port}"

    def test_the_secret_is_not_sent_to_the_http_port(self):
        def run(*words):
            return self.sandbox.run("meshctl", "keys", *words, env=env, check=False)

        url = self.url()
        self.centre.ctl("context", "add", "hq", "--url", url, "--token-file", self.sandbox.path / "token")
        before = {file: file.read_bytes() for file in self.mesh.keys.glob("*secret*")}
        for env in ({"MESH_URL": url, "MESH_TOKEN_FILE": "token"}, {"MESH_CONTEXT": "hq"}):
            with self.subTest(env):
                self.assertEqual(run("rotate", "secret", "--dry-run").returncode, ExitCode.SUCCESS)
                self.assertIn("can be sent only over", run("rotate", "secret", "--confirm=test").stderr)
                self.assertEqual({file: file.read_bytes() for file in self.mesh.keys.glob("*secret*")}, before)
                sent = run("send")
                self.assertEqual(sent.returncode, ExitCode.SUCCESS)
                self.assertIn("secret was not sent", sent.stderr)

    def test_a_gap_in_the_secrets_is_reported_and_refresh_fills_it(self):
        offline = self.mesh.join("shop", "s1")
        offline.start()
        self.copy()
        self.rotate("secret")
        self.rotate("secret", "--keys=old")
        self.assertIn("lacks those in between", offline.ctl("keys", "send", "--keys=old", check=False).stderr)
        self.refresh()
        offline.ctl("keys", "send", "--keys=old")
        self.assertEqual(self.epoch(offline), 3)

    def test_no_ticket_is_issued_with_a_secret_that_cannot_link(self):
        self.copy()
        replace = ("replace", "hq/centre", "--keys=old", "--confirm=centre", "--out=ticket")
        for _ in range(7):
            self.rotate("secret")
        self.assertIn("old is outdated", self.centre.ctl(*replace).stderr)
        self.rotate("secret")
        self.assertIn("cannot link; nothing was done", self.centre.ctl(*replace, check=False).stderr)
        self.refresh()
        self.assertNotIn("outdated", self.centre.ctl(*replace).stderr)

    def test_refresh_takes_the_root_document_but_cannot_take_a_key(self):
        old = self.copy()
        self.link(self.mesh.join("shop", "s1"))
        eventually(lambda: len(self.centre.admin("GET", "/v1/certificates").json()["certificates"]) == 2, "the shop")
        self.rotate("enrol")
        result = self.refresh()
        self.assertEqual(result.returncode, ExitCode.DEGRADED)
        self.assertRegex(result.stdout, r"(?s)version 2 \(was 1\).*1 added.*the enrol key was replaced")
        shutil.copy(self.mesh.keys / "enrol-2.key", old)
        self.assertEqual(self.refresh().returncode, ExitCode.SUCCESS)
        self.centre.ctl("namespace", "create", "menu", "--keys=old", "--audience=all", "--writers=any", "--merge=log")

    def test_refresh_refuses_another_mesh_and_a_fork(self):
        old = self.copy()
        other = self.mesh.join("other")
        other.start()
        other.ctl("keys", "rotate", "revoke", "--keys=old", "--confirm=test")
        self.assertIn("meshctl keys send", self.refresh().stderr)
        self.rotate("revoke")
        root = (old / "root").read_bytes()
        self.assertIn("version 2 of the root document differs", self.refresh().stderr)
        self.assertEqual((old / "root").read_bytes(), root)
        self.centre.ctl("mesh", "create", "foreign", "--name=test")
        self.assertIn("another mesh", self.centre.ctl("keys", "refresh", "--keys=foreign", check=False).stderr)

    def test_tickets_of_another_copy_are_recorded_only_on_request(self):
        self.copy()
        for name in ("a", "b"):
            self.link(self.mesh.join(name, f"s{name}"))
        listing = ("ticket", "list", "--keys=old")
        eventually(lambda: "lacks the tickets of 2 servers" in self.centre.ctl(*listing).stderr, "both shops")

        def expelled():
            preview = self.rotate("enrol", "--keys=old", "--dry-run").stdout
            return sorted(re.findall(r"s[ab]/[ab]", preview.partition("become invalid")[2]))

        self.assertEqual((self.refresh().returncode, expelled()), (ExitCode.DEGRADED, ["sa/a", "sb/b"]))
        self.assertEqual((self.refresh("--include=sa/a").returncode, expelled()), (ExitCode.DEGRADED, ["sb/b"]))
        self.assertIn("not confirmed", self.refresh("--all").stderr)
        self.assertEqual((self.refresh("--all", "--confirm=test").returncode, expelled()), (ExitCode.SUCCESS, []))
        self.assertEqual(self.centre.ctl(*listing).stderr, "")

    def test_a_policy_follows_one_that_a_fast_clock_has_signed(self):
        self.copy()
        (self.mesh.keys / "last-policy").write_text("4102444800000\n")
        self.mesh.namespace(self.centre, "menu", "register")
        self.centre.ctl("namespace", "retire", "menu", "--keys=old", "--confirm=menu")
        self.assertEqual(policy(self.centre, "menu")["writers"], "nobody")


class Outage(Keys):
    """The server s1/m joins beside s1/a and takes an order while the shop cannot reach the centre."""

    def take_an_order_offline(self, *ticket_options):
        self.mesh.namespace(self.centre, "orders", "log", "site", "site")
        self.shop, self.new = self.mesh.join("a", "s1"), Server(self.sandbox, "m")
        self.link(self.shop)
        eventually(lambda: "s1/a" in self.rotate("enrol", "--dry-run").stdout.partition("! ")[0], "the certificate")
        self.centre.stop()
        self.new.ctl("ticket", "create", "--site=s1", "--node=m", "--out=m.ticket", *ticket_options)
        joined = self.new.ctl("join", "m.ticket").stdout
        self.new.start("--mesh-seeds", self.shop.address)
        if fingerprint := joined.partition("fingerprint: ")[2].strip():
            eventually(
                lambda: self.shop.ctl("approve", fingerprint, check=False).returncode == ExitCode.SUCCESS,
                "the approval",
            )
        eventually(lambda: self.new.http("PUT", "/v1/records/orders/1", b"soup").status == 201, "the order")
        eventually(lambda: keys(self.shop, "orders") == ["1"], "the order at the neighbour")
        self.new.stop()
        self.shop.stop()
        self.centre.start()

    def reconnect(self):
        self.shop.start("--mesh-seeds", self.centre.address)
        self.new.start("--mesh-seeds", f"{self.shop.address},{self.centre.address}")

    def wait_for_the_order(self):
        for server in (self.centre, self.shop):
            eventually(lambda s=server: keys(s, "orders") == ["1"], f"the order at {server.name}")
        eventually(lambda: self.new.http("PUT", "/v1/records/orders/2", b"tea").status == 201, "a new order")
        eventually(lambda: keys(self.centre, "orders") == ["1", "2"], "the new order at the centre")

    def test_include_keeps_the_server_and_its_approval_through_two_rotations(self):
        self.take_an_order_offline("--needs-approval")
        self.rotate("enrol", "--include=s1/m")
        self.assertRegex(self.rotate("enrol").stdout, r"unused tickets that stay valid:\n.* s1/m")
        self.reconnect()
        self.wait_for_the_order()

    def test_an_expelled_server_is_readmitted_with_its_order(self):
        self.take_an_order_offline()
        self.rotate("enrol")
        self.reconnect()
        eventually(lambda: keys(self.shop, "orders") == [], "the neighbour to discard the order")
        (incident,) = eventually(
            lambda: self.centre.ctl("incidents", "-o", "name", check=False).stdout.split(), "the incident"
        )
        self.assertIn(
            '"key":', self.centre.ctl("incidents", "export", incident, "orders", "--from", self.shop.name).stdout
        )
        eventually(lambda: self.new.http("PUT", "/v1/records/orders/1", b"soup").status == 403, "the expulsion")
        for text in (
            self.new.ctl("status", check=False).stdout,
            self.new.ctl("check", check=False).stdout,
            self.new.log.read_text(),
            self.new.http("PUT", "/v1/records/orders/2", b"tea").json()["detail"],
            self.new.http("GET", "/readyz").body.decode(),
        ):
            self.assertRegex(text, "(?s)left out of a key rotation.*keep its data directory.*enrol --include s1/m")
        self.assertIn("orders@site/s1  1 record\n", self.new.ctl("status", check=False).stdout)
        self.rotate("enrol", "--include=s1/m")
        self.wait_for_the_order()

    def test_include_names_exactly_one_ticket(self):
        for _ in range(2):
            self.mesh.ticket("m", "s1")
        preview = ("keys", "rotate", "enrol", "--dry-run")
        self.assertIn("--include: several", self.centre.ctl(*preview, "--include=s1/m", check=False).stderr)
        self.assertIn("--include: no server", self.centre.ctl(*preview, "--include=s1/x", check=False).stderr)
        first, second = self.centre.ctl("ticket", "list", "--unused", "-o", "name").stdout.split()
        kept, _, dropped = self.rotate("enrol", f"--include={second}").stdout.partition("become invalid")
        self.assertTrue(second[:8] in kept and first[:8] in dropped, kept + dropped)
        self.assertNotIn("tickets that stay", self.centre.ctl(*preview, f"--exclude={second}").stdout)


class SupersededPolicies(Keys):
    def change(self, *options):
        rule = ("--audience=all", "--writers=any", "--merge=register")
        self.centre.ctl("namespace", "create", "prices", *rule, "--change", *options)

    def test_a_collected_deletion_survives_a_rotation(self):
        self.change("--retain=1s", "--yes")
        absent = self.mesh.join("absent", "s1")
        self.link(absent)
        put_all(self.centre, "prices", ["deleted", "kept"])
        eventually(lambda: keys(absent, "prices", None) == ["deleted", "kept"], "the prices")
        absent.stop()
        self.centre.ctl("delete", "prices", "deleted")
        eventually(lambda: rows(self.centre, "prices") == ["kept"], "the collection of the tombstone")
        self.change("--retain=forever")
        self.rotate("enrol")
        self.link(absent)
        eventually(lambda: keys(absent, "prices", None) == ["kept"], "the deletion at the returning server", 30)
        self.assertEqual(keys(self.centre, "prices", None), ["kept"])

    def test_excluding_a_policy_restores_its_predecessor(self):
        self.change("--retain=400d", "--yes")
        self.change("--retain=1d", "--yes")
        preview = self.rotate("enrol", "--dry-run").stdout
        unwanted = [line.split()[0] for line in preview.splitlines() if "prices" in line and "400d" not in line]
        self.rotate("enrol", *(f"--exclude={name}" for name in unwanted))
        self.assertEqual(policy(self.centre, "prices")["retain"], "400d")
