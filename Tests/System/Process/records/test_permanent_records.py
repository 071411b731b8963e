# SPDX-License-Identifier: Apache-2.0
"""Token revocations, drops and erasures outlive revocations, restores and changes of group."""

import shutil
import signal
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually, find_bytes


def put(server, path, value="x", token=None):
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return server.http("PUT", f"/v1/records/{path}", {"value": value}, headers).status


def get(server, path):
    return server.http("GET", f"/v1/records/{path}").status


def copies(server):
    return server.admin("GET", "/v1/records/_status?prefix=copy/").json()["records"]


def is_dropped(server, name):
    policies = server.admin("GET", "/v1/namespaces").json()["namespaces"]
    return any(policy["name"] == name and policy["current"] and policy.get("dropped") for policy in policies)


class Fleet(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.keys = f"--keys={self.mesh.keys}"
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.mesh.namespace(self.centre, "orders", "register", "site")

    def server(self, name, site, seed=None):
        server = self.mesh.join(name, site)
        server.start("--mesh-seeds", (seed or self.centre).address)
        eventually(lambda: get(server, "orders") == 200, f"the policies at {name}")
        server.wait_until_caught_up()
        return server

    def token(self, server, name):
        path = self.sandbox.path / f"{name}.token"
        server.ctl("token", "create", f"--name={name}", "--allow=orders:w", f"--out={path}")
        return path.read_text().strip()

    def await_status(self, server, token, *statuses):
        eventually(lambda: put(server, "orders/1", token=token) in statuses, f"{statuses} at {server.name}")

    def revoke(self, thief, site, at, *others):
        """Discard everything that a server has written, and wait until the others know it."""
        thief.stop(signal.SIGKILL)
        flags = ["--since=2001-01-01T00:00:00Z", "--erase", f"--confirm={thief.name}", self.keys]
        revoked = at.ctl("revoke", f"{site}/{thief.name}", *flags)
        for server in others:
            eventually(lambda server=server: thief.name in server.ctl("trust", "list").stdout, "the revocation")
        return revoked.stdout

    def restore(self, backup):
        self.centre.stop(signal.SIGKILL)
        shutil.rmtree(self.centre.data)
        self.centre.ctl("restore", backup, f"--data={self.centre.data}")
        self.centre.start()

    def drop(self, name, *others):
        self.centre.ctl("namespace", "drop", name, f"--confirm={name}", self.keys)
        for server in others:
            eventually(lambda server=server: is_dropped(server, name), f"the drop at {server.name}")


class Revocation(Fleet):
    def test_of_a_central_server_keeps_its_token_revocation_and_its_drop(self):
        second = self.server("second", "hq")
        shop = self.server("a", "s1", second)
        self.mesh.namespace(second, "old", "register", "site")
        token, other = self.token(shop, "pos"), self.token(shop, "kiosk")
        eventually(lambda: "pos" in self.centre.ctl("token", "list", "--site=s1").stdout, "the token")
        eventually(lambda: get(self.centre, "old") == 200, "the namespace")
        self.centre.ctl("token", "revoke", "pos", "--site=s1")
        self.await_status(shop, token, 401)
        self.drop("old", second, shop)

        self.assertIn("earlier ones stay valid", self.revoke(self.centre, "hq", second, shop))

        self.assertEqual((put(shop, "orders/1", token=token), put(shop, "old/1")), (401, 403))
        # A new server has no memory of either, so it shows that both replicate again.
        new = self.server("b", "s1", second)
        self.await_status(new, other, 200, 201)
        self.await_status(new, token, 401)
        eventually(lambda: is_dropped(new, "old"), "the drop at the new server")

    def test_of_a_site_server_keeps_its_token_revocation_across_a_restart(self):
        shop, thief = self.server("a", "s1"), self.server("b", "s1")
        token = self.token(shop, "pos")
        self.await_status(thief, token, 200, 201)
        thief.ctl("token", "revoke", "pos")
        self.await_status(shop, token, 401)
        self.centre.stop()

        self.revoke(thief, "s1", shop)

        self.assertEqual(put(shop, "orders/1", token=token), 401)
        shop.stop()
        shop.start()
        self.assertEqual(put(shop, "orders/1", token=token), 401)

    def test_of_the_only_centre_keeps_its_token_revocation_for_an_offline_site(self):
        witness, shop = self.server("a", "s1"), self.server("b", "s2")
        token = self.token(shop, "pos")
        eventually(lambda: "pos" in self.centre.ctl("token", "list", "--site=s2").stdout, "the token")
        self.await_status(shop, token, 200, 201)
        shop.stop()
        self.centre.ctl("token", "revoke", "pos", "--site=s2")
        eventually(lambda: copies(witness), "the backup copy")
        self.revoke(self.centre, "hq", witness)
        witness.stop()

        successor = self.mesh.join("successor")
        successor.start()
        witness.start("--mesh-seeds", successor.address)
        eventually(lambda: get(successor, "orders") == 200, "the policy at the successor")
        shop.start("--mesh-seeds", successor.address)

        self.await_status(shop, token, 401)

    def test_of_the_only_centre_leaves_its_policies_with_the_sites(self):
        shop = self.server("a", "s1")
        self.mesh.namespace(self.centre, "old", "register", "site")
        self.drop("old", shop)
        self.assertEqual(put(shop, "orders/1", "soup"), 201)
        self.revoke(self.centre, "hq", shop)
        shop.stop()

        successor = self.mesh.join("successor")
        successor.start()
        shop.start("--mesh-seeds", successor.address)

        eventually(lambda: get(successor, "orders/1?site=s1") == 200, "the policy and the order at the successor")
        eventually(lambda: is_dropped(successor, "old") and is_dropped(shop, "old"), "the drop")


class Restore(Fleet):
    def test_keeps_the_revocation_of_a_later_token_of_an_offline_site(self):
        witness, shop = self.server("a", "s1"), self.server("b", "s2")
        backup = self.sandbox.path / "centre.backup"
        self.centre.ctl("backup", backup)
        token = self.token(shop, "pos")
        eventually(lambda: "pos" in self.centre.ctl("token", "list", "--site=s2").stdout, "the token")
        shop.stop()
        self.centre.ctl("token", "revoke", "pos", "--site=s2")
        eventually(lambda: copies(witness), "the backup copy")

        self.restore(backup)
        self.centre.wait_until_caught_up()
        shop.start("--mesh-seeds", self.centre.address)

        self.await_status(shop, token, 401)


class Limits(Fleet):
    """Each test loses a permanent record in a way that the manual admits."""

    def test_a_restore_undoes_removals_that_reached_no_second_server(self):
        shop = self.server("a", "s1")
        self.mesh.namespace(self.centre, "old", "register", "site")
        self.mesh.namespace(self.centre, "guests", "register", "group:north", "central")
        self.centre.ctl("group", "add", "north", "s1", self.keys)
        put(self.centre, "orders/alice?site=hq")
        token = self.token(self.centre, "pos")
        eventually(lambda: get(shop, "guests") == 200, "the group")
        backup = self.sandbox.path / "centre.backup"
        self.centre.ctl("backup", backup)
        shop.stop()

        def removals():
            return [
                put(self.centre, "orders/1", token=token) == 401,
                is_dropped(self.centre, "old"),
                get(self.centre, "orders/alice") != 200,
                "yes" not in self.centre.ctl("group", "list", check=False).stdout.split(),
            ]

        self.centre.ctl("token", "revoke", "pos")
        self.drop("old")
        self.centre.ctl("erase", "orders", "alice", "--yes", self.keys)
        self.centre.ctl("group", "remove", "north", "s1", self.keys, "--yes")
        eventually(lambda: all(removals()), "the removals")

        self.restore(backup)
        shop.start("--mesh-seeds", self.centre.address)
        self.centre.wait_until_caught_up()

        self.await_status(self.centre, token, 200, 201)
        self.assertEqual(removals(), [False] * 4)


class Erasure(Fleet):
    def erase(self, *arguments, check=True):
        return self.centre.ctl("erase", *arguments, "--yes", self.keys, check=check)

    def test_counts_and_reaches_a_site_that_has_left_the_group(self):
        shop, stolen = self.server("a", "s1"), self.server("b", "s2")
        self.mesh.namespace(self.centre, "guests", "register", "group:north", "central")
        self.centre.ctl("group", "add", "north", "s1", "s2", self.keys)
        put(self.centre, "guests/alice-key", "alice-value")
        for server in (shop, stolen):
            eventually(lambda server=server: get(server, "guests/alice-key") == 200, "the record")
        self.centre.ctl("group", "remove", "north", "s1", "s2", self.keys, "--yes")
        eventually(lambda: get(shop, "guests/alice-key") == 403, "the removal")
        shop.stop()
        self.revoke(stolen, "s2", self.centre)

        erasure = self.erase("guests", "alice-key").stdout.split("erasure ")[1].split()[0]

        def states():
            view = self.centre.admin("GET", f"/v1/erasures/{erasure}").json()
            return {server["name"]: server["state"] for server in view["servers"]}

        eventually(lambda: states()["hq/centre"] == "done", "the centre's receipt")
        self.assertEqual(states(), {"hq/centre": "done", "s1/a": "pending", "s2/b": "former"})
        self.assertEqual(self.centre.ctl("erasures", check=False).returncode, ExitCode.DEGRADED)
        shop.start("--mesh-seeds", self.centre.address)
        self.centre.ctl("erasures", "--wait=60")
        self.assertEqual(find_bytes(shop.data, ["alice"]), {})
        put(self.centre, "guests/bob")
        result = self.erase("guests", "bob", "--wait=60")
        self.assertNotIn("all servers have erased", result.stdout)
        self.assertIn("s2/b", result.stderr)

    def test_and_token_revocation_for_an_offline_site_survive_the_loss_of_the_only_centre(self):
        witness, shop = self.server("a", "s1"), self.server("b", "s2")
        put(shop, "orders/alice-key", "alice-value")
        token = self.token(shop, "pos")
        eventually(lambda: "pos" in self.centre.ctl("token", "list", "--site=s2").stdout, "the token")
        shop.stop()
        self.centre.ctl("token", "revoke", "pos", "--site=s2")
        self.erase("orders", "alice-key", "--site=s2")
        eventually(lambda: len(copies(witness)) == 2, "the backup copies")
        self.centre.stop(signal.SIGKILL)
        witness.stop()

        successor = self.mesh.join("successor")
        successor.start()
        for server in (witness, shop):
            server.start("--mesh-seeds", successor.address)

        self.await_status(shop, token, 401)
        eventually(lambda: not find_bytes(shop.data, ["alice"]), "the erasure at the shop")

    def test_and_token_revocation_survive_a_restore_of_the_only_centre(self):
        shop, closed = self.server("a", "s1"), self.server("b", "s2")
        put(self.centre, "orders/alice-key?site=hq", "alice-value")
        put(closed, "orders/carol-key", "carol-value")
        put(closed, "orders/kept")
        for path in ("orders/carol-key?site=s2", "orders/kept?site=s2"):
            eventually(lambda path=path: get(self.centre, path) == 200, path)
        token = self.token(self.centre, "pos")
        closed.stop()
        self.centre.ctl("site", "close", "s2", "--confirm=s2", self.keys)
        backup = self.sandbox.path / "centre.backup"
        self.centre.ctl("backup", backup)
        self.centre.ctl("token", "revoke", "pos")
        erasures = [
            self.erase("orders", key).stdout.split("erasure ")[1].split()[0] for key in ("alice-key", "carol-key")
        ]
        eventually(lambda: len(copies(shop)) == 3, "the backup copies")
        self.assertEqual(find_bytes(shop.data, ["alice", "carol", token]), {})
        self.assertEqual(shop.admin("GET", "/v1/erasures").json()["erasures"], [])

        self.restore(backup)

        eventually(
            lambda: all(erasure in self.centre.ctl("erasures", check=False).stdout for erasure in erasures), "both"
        )
        self.centre.ctl("erasures", "--wait=60")
        self.assertEqual(find_bytes(self.centre.data, ["alice", "carol"]), {})
        self.assertEqual(get(self.centre, "orders/kept?site=s2"), 200)
        self.await_status(self.centre, token, 401)
