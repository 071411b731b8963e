# SPDX-License-Identifier: Apache-2.0
"""Two operators who change a policy, the seeds or the keys at once."""

import shutil
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import ExitCode, Mesh, Sandbox, eventually
from nacl.signing import SigningKey

from ..changes.test_feed import put_all
from ..retention.test_retention import keys, policy


def changes(server):
    return server.admin("GET", "/v1/fleet-changes").json()["changes"]


def root(server):
    return server.admin("GET", "/v1/root").json()


def issues(server):
    """The first message of each code. A server lists its own issues before those of its neighbours."""
    found = server.admin("GET", "/v1/status").json().get("issues", [])
    return {issue["code"]: issue["message"] for issue in reversed(found)}


class Operators(unittest.TestCase):
    """Two central servers that are not linked yet, and the key directories 'keys' and 'copy'."""

    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.one, self.two = self.mesh.join("one"), self.mesh.join("two")
        shutil.copytree(self.mesh.keys, self.sandbox.path / "copy")
        self.one.start()

    def link(self, server):
        server.start("--mesh-seeds", self.one.address)
        server.wait_until_caught_up()

    def apart(self, first, second):
        """Run commands at each server while the other is down. Both are up afterwards."""
        self.two.stop()
        for command in first:
            self.one.ctl(*command.split())
        self.one.stop()
        self.two.start("--mesh-seeds", self.one.address)
        for command in second:
            self.two.ctl(*command.split(), "--keys=copy")
        self.one.start("--mesh-seeds", self.two.address)

    def declare(self, site, value):
        """Submit a site's first declaration, encoded from the article FleetChangeFormat alone."""
        setting = b"\3\4note\2" + bytes([len(site)]) + site.encode() + b"\1\1k\1\0" + value.encode()
        body = b"\2" + (1).to_bytes(8, "little") + setting + b"\0"
        key = SigningKey((self.mesh.keys / "enrol.key").read_bytes())
        prefix = b"MESH1 fleet".ljust(32, b"\0") + bytes.fromhex(root(self.one)["mesh_id"])
        signature = key.sign(prefix + len(body).to_bytes(8, "little") + body).signature
        document = len(body).to_bytes(2, "little") + body + bytes(key.verify_key) + signature
        return self.one.admin("POST", "/v1/fleet-changes", document)


class Changes(Operators):
    def test_a_server_accepts_one_of_several_successors(self):
        self.mesh.namespace(self.one, "orders", "log")
        self.two.start()
        self.mesh.namespace(self.two, "orders", "log", writers="central")
        rival = bytes.fromhex(policy(self.two, "orders")["document"])
        self.assertEqual(self.one.admin("PUT", "/v1/namespaces/orders", rival).json().get("code"), "change_conflict")
        self.assertEqual(policy(self.one, "orders")["writers"], "any")

        with ThreadPoolExecutor(8) as pool:
            statuses = list(pool.map(lambda value: self.declare("s1", value).status, "abcdefgh"))
        self.assertEqual(sorted(statuses), [201] + [409] * 7)
        self.assertEqual(self.declare("s1", "abcdefgh"[statuses.index(201)]).status, 200)

    def test_two_successors_suspend_purging_until_they_are_settled(self):
        for name in ("orders", "control"):
            self.one.ctl("namespace", "create", name, "--audience=all", "--writers=any", "--merge=log", "--retain=1s")
        self.link(self.two)
        self.apart(
            ["namespace set orders --retain=forever", f"seeds set {self.one.address}"],
            ["namespace set orders --ack=central", f"seeds set {self.two.address}"],
        )
        for server in (self.one, self.two):
            eventually(lambda s=server: "namespace orders" in issues(s).get("change_conflict", ""), "the conflict")
        self.assertNotEqual(self.one.ctl("check", check=False).returncode, ExitCode.SUCCESS)
        self.assertIn("conflicting policies", policy(self.one, "orders")["obstacle"])
        put_all(self.one, "orders", ["kept"])
        for key in ("first", "second"):
            put_all(self.one, "control", [key])
            eventually(lambda: keys(self.one, "control", None) == [], "a later record to expire")
        self.assertEqual(keys(self.one, "orders", None), ["kept"])

        partial = self.one.ctl("namespace", "set", "orders", "--ack=central", check=False)
        self.assertRegex(partial.stderr, "conflicting policies.*retain 1s.*retain forever")
        self.one.ctl("namespace", "set", "orders", "--ack=central", "--retain=1s", "--yes")
        eventually(lambda: keys(self.one, "orders", None) == [], "purging to resume")
        eventually(lambda: "the seeds" in issues(self.one).get("change_conflict", ""), "the other conflict")
        self.one.ctl("seeds", "set", self.two.address, "--yes")
        eventually(lambda: "change_conflict" not in issues(self.one) | issues(self.two), "the conflicts to end")

    def test_fleet_apply_settles_every_kind_of_conflict(self):
        self.two.start()
        sides = ((self.one, "keys", "any", "true"), (self.two, "copy", "central", "false"))
        for server, folder, writers, is_open in sides:
            (self.sandbox.path / "fleet.yaml").write_text(
                f"seeds: ['{server.address}']\ngroups: {{north: {{settings: {{content.open: {is_open}}}}}}}\n"
                f"namespaces: {{orders: {{audience: all, writers: {writers}, merge: log}}}}\n"
            )
            server.ctl("fleet", "apply", f"--keys={folder}", "--confirm=test")
        self.two.stop()
        self.link(self.two)
        eventually(lambda: len(changes(self.one)) == 10 and "concurrent" in policy(self.one, "orders"), "both sides")
        eventually(lambda: "change_conflict" in issues(self.one), "the conflict")
        assert len(self.one.ctl("fleet", "history", "--output=name").stdout.split()) == 2
        self.one.ctl("fleet", "apply", "--confirm=test")
        eventually(lambda: "change_conflict" not in issues(self.one) | issues(self.two), "the conflicts to end")


class Rotations(Operators):
    def test_the_loser_fails_and_can_rotate_again(self):
        command = [self.sandbox.programs / "meshctl", "keys", "rotate", "enrol", "--keys=copy", "--data", self.one.data]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
        with subprocess.Popen(command, cwd=self.sandbox.path, env=self.sandbox.env, text=True, **pipes) as loser:
            self.assertIn("risk:", loser.stderr.readline())
            self.assertEqual(loser.stderr.read(11), "type 'test'")
            self.one.ctl("keys", "rotate", "revoke", "--confirm=test")
            self.assertIn("another rotation came first", loser.communicate("test\n", timeout=120)[1])
        self.assertEqual(loser.returncode, ExitCode.ERROR)
        self.one.ctl("keys", "rotate", "enrol", "--keys=copy", "--confirm=test")
        self.assertEqual(root(self.one)["version"], 3)

    def test_a_split_is_named_and_merged_without_loss(self):
        self.link(self.two)
        rotate = "keys rotate enrol --confirm=test"
        create = "namespace create --audience=all --writers=any --merge=log"
        self.apart([rotate, f"{create} left"], [rotate, f"{create} right"])
        for server, other, name in ((self.one, "hq/two", "left"), (self.two, "hq/one", "right")):
            put_all(server, name, ["order"])
            server.wait_for_log("root_split")
            eventually(lambda s=server, o=other: "keys merge" in s.ctl("why", o, check=False).stdout, "the diagnosis")
            eventually(lambda s=server: "root_split" in issues(s), "the issue")

        merge = ("keys", "merge", "--keys=copy", "--confirm=test")
        self.one.ctl(*merge)
        for server, name in ((self.one, "right"), (self.two, "left")):
            eventually(lambda s=server, n=name: keys(s, n, None) == ["order"], "the other branch's order")
            self.assertNotIn("root_split", issues(server))
        self.assertIn("nothing was signed", self.one.ctl(*merge).stderr)
        self.two.ctl("keys", "refresh")
        self.two.ctl("namespace", "set", "right", "--ack=central")

    def test_a_merge_gives_retired_root_keys_no_authority(self):
        self.link(self.two)
        self.apart(["keys rotate root --confirm=test"], ["keys rotate revoke --confirm=test"])
        self.assertIn("has retired or lacks", self.two.ctl("keys", "merge", "--confirm=test", check=False).stderr)
        for file in self.mesh.keys.glob("root-2-*.key"):
            shutil.copy(file, self.sandbox.path / "copy")
        self.assertIn("becomes valid again", self.one.ctl("keys", "merge", "--keys=copy", "--confirm=test").stderr)
        retired, current = (
            bytes(SigningKey((self.mesh.keys / name).read_bytes()).verify_key).hex()
            for name in ("root-1.key", "root-2-1.key")
        )
        document = root(self.one)["document"]
        self.assertLess(document.rindex(retired), document.index(current))
        eventually(lambda: root(self.two)["document"] == document, "the merge at the other branch")

    def rotate_with_declarations(self, count):
        for number in range(count):
            self.assertEqual(self.declare(f"s{number}", "a").status, 201)
        before = changes(self.one)
        plan = self.one.ctl("keys", "rotate", "enrol", "--confirm=test", "--include=hq/two", "--timeout=60").stdout
        self.assertEqual(plan.count('k="a"'), count)
        self.link(self.two)
        eventually(lambda: changes(self.two) == before, "the declarations at a new server")

    def test_declarations_stay_valid(self):
        self.rotate_with_declarations(3)

    @pytest.mark.soak
    def test_the_declarations_of_3000_sites_stay_valid(self):
        self.rotate_with_declarations(3000)
