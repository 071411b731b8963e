# SPDX-License-Identifier: Apache-2.0
"""Groups and seeds, changed from the centre while servers run or are offline."""

import json
import os
import shutil
import unittest

from harness import ExitCode, Mesh, Sandbox, Server, eventually, find_bytes
from harness.sandbox import free_port


class Fleet(unittest.TestCase):
    """A running centre with the namespace 'offers' for the group 'north'."""

    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre = self.mesh.join("centre")
        self.centre.start()
        self.mesh.namespace(self.centre, "offers", "register", audience="group:north", writers="site")
        self.mesh.namespace(self.centre, "menu", "register")
        self.put(self.centre, "offers/first")

    def enrol(self, name, site, *flags, join=()):
        place = [f"--site={site}", f"--node={name}", f"--seed={self.centre.address}"]
        self.centre.ctl("ticket", "create", *place, f"--out={name}.ticket", "--yes", *flags)
        server = Server(self.sandbox, name)
        server.ctl("join", f"{name}.ticket", f"--data={server.data}", *join)
        return server

    def edge(self, name, site, *flags, **options):
        server = self.enrol(name, site, *flags, **options)
        server.start()
        self.replicates(server)
        return server

    def put(self, server, path):
        self.assertLess(server.http("PUT", f"/v1/records/{path}", {"n": 1}).status, 300)

    def status(self, server, path):
        return server.http("GET", f"/v1/records/{path}").status

    def receives(self, server, path):
        eventually(lambda: self.status(server, path) == 200, f"{path} on {server.name}")

    def replicates(self, server):
        """Wait until a new record of the centre has arrived."""
        path = f"menu/{os.urandom(4).hex()}"
        self.put(self.centre, path)
        self.receives(server, path)

    def show(self, *command):
        return json.loads(self.centre.ctl(*command, "-o", "json", check=False).stdout)

    def groups_become(self, expected):
        def rows():
            return {row["site"]: (row["member"], row["status"]) for row in self.show("group", "list")["groups"]}

        eventually(lambda: rows() == expected, f"the groups {expected}")

    def seeds_become(self, expected):
        def rows():
            return {row["node"]: row["status"] for row in self.show("seeds", "show")["servers"]}

        eventually(lambda: rows() == {"centre": "applied", **expected}, f"the seeds {expected}")

    def on_disk(self, server, text):
        return bool(find_bytes(server.data, [text]))

    def assert_no_protocol_errors(self, *servers):
        for server in servers:
            metrics = server.admin("GET", "/metrics").body.decode()
            self.assertNotRegex(metrics, r'"(sync_refused|message_malformed)"\} [1-9]', server.name)
            self.assertNotIn("scope", " ".join(x for x in server.log.read_text().splitlines() if "closed" in x))


class Groups(Fleet):
    def publish(self, text, channel="board", to="group:north"):
        (self.sandbox.path / "web").mkdir(exist_ok=True)
        (self.sandbox.path / "web/index.html").write_text(text)
        self.centre.ctl("content", "publish", channel, "web", f"--to={to}")

    def serves(self, server, text, channel="board"):
        path = f"/content/{channel}/index.html"
        eventually(lambda: server.http("GET", path).body == text, f"{text} on {server.name}")

    def in_sync(self, server):
        def is_settled():
            peers = server.admin("GET", "/v1/peers").json()["peers"]
            return all(peer.get("last_sync_seconds", 99) < 1 for peer in peers if peer["node"] == "centre")

        server.ctl("sync", "--wait=0")
        eventually(is_settled, f"a successful comparison on {server.name}")

    def test_a_running_site_joins_leaves_and_rejoins(self):
        self.publish("spring")
        self.publish("general", "mixed", to="all")
        self.publish("regional", "mixed")
        self.centre.ctl("index", "create", "offers", "n:number")
        shop, other = self.edge("a", "s1"), self.edge("b", "s2", "--group=north")
        self.assertEqual(self.status(shop, "offers/first"), 403)

        self.centre.ctl("group", "add", "north", "s1")
        self.receives(shop, "offers/first")
        self.serves(shop, b"spring")
        self.serves(other, b"spring")
        self.serves(shop, b"regional", "mixed")
        self.put(shop, "offers/from-shop")
        self.receives(other, "offers/from-shop")
        self.groups_become({"s1": (True, "applied"), "s2": (True, "applied")})
        self.assertIn(b"from-shop", shop.admin("POST", "/v1/sql", {"sql": "select * from offers"}).body)

        self.centre.ctl("group", "remove", "north", "s1", "s2", "--yes")
        self.groups_become({"s1": (False, "applied"), "s2": (False, "applied")})
        self.put(self.centre, "offers/after-removal")
        self.publish("summer")
        for server in (shop, other):
            self.replicates(server)
            self.in_sync(server)
            self.assertFalse(self.on_disk(server, "after-removal"))
            self.assert_hidden(server)
            self.serves(server, b"general", "mixed")
        other.stop()
        other.start()
        self.assert_hidden(other)
        self.assertEqual(shop.ctl("status").returncode, ExitCode.SUCCESS)

        self.centre.ctl("group", "add", "north", "s1")
        self.receives(shop, "offers/after-removal")
        self.serves(shop, b"summer")
        self.assert_no_protocol_errors(self.centre, shop, other)
        self.assertNotIn("s2", self.centre.ctl("content", "status", "board", check=False).stdout)
        other.ctl("leave", "--yes")

    def assert_hidden(self, server):
        for route in ("records/offers/first", "records/offers", "changes?namespace=offers", "indexes/offers"):
            self.assertEqual(server.admin("GET", f"/v1/{route}").status, 403, route)
        self.assertEqual(server.admin("PUT", "/v1/records/offers/x", 1).status, 403)
        self.assertEqual(server.admin("POST", "/v1/query/offers", {}).status, 403)
        self.assertEqual(server.admin("POST", "/v1/sql", {"sql": "select * from offers"}).status, 400)
        self.assertEqual(server.admin("GET", "/v1/export/offers").status, 403)
        paged = server.admin("POST", "/v1/changes", {"follow": False})
        for feed in (server.admin("GET", "/v1/changes?follow=false"), paged):
            self.assertIn(b"menu", feed.body)
            self.assertNotIn(b"offers", feed.body)
        eventually(lambda: server.http("GET", "/content/board/index.html").status == 404, "the channel to stop")
        self.assertFalse((server.data / "content/board/active").is_symlink())
        (tree,) = (server.data / "content/board/trees").glob("[0-9a-f]" * 64)
        self.assertEqual(self.centre.admin("GET", f"/v1/content/manifests/{tree.name}").status, 200)
        self.assertEqual(server.admin("GET", f"/v1/content/manifests/{tree.name}").status, 404)

    def test_an_offline_site_delivers_its_last_writes_and_receives_nothing(self):
        gateway = self.enrol("a", "s1", "--group=north")
        gateway.start("--gateway-priority=9")
        till = self.enrol("b", "s1", "--group=north")
        till.start(f"--mesh-seeds={gateway.address}")
        self.receives(till, "offers/first")
        gateway.stop()
        till.stop()
        self.centre.ctl("group", "remove", "north", "s1", "--yes")
        self.put(self.centre, "offers/after-removal")
        self.groups_become({"s1": (False, "pending")})
        self.assertEqual(self.centre.ctl("group", "list", check=False).returncode, ExitCode.DEGRADED)

        # The till cannot reach the centre, and learns of the removal through its gateway.
        (till.data / "seeds").write_text("")
        self.centre.stop()
        till.start()
        self.put(till, "offers/written-offline")
        till.stop()
        self.centre.start()
        gateway.start("--gateway-priority=9")
        eventually(lambda: self.status(gateway, "offers/first") == 403, "the removal")
        till.start(f"--mesh-seeds={gateway.address}")
        self.receives(self.centre, "offers/written-offline")
        self.groups_become({"s1": (False, "applied")})
        for server in (gateway, till):
            eventually(lambda s=server: s.admin("GET", "/v1/status").json()["unsent"] == 0, "the confirmation")
            self.assertFalse(self.on_disk(server, "after-removal"))
        self.assert_no_protocol_errors(self.centre, gateway, till)

    def test_tickets_that_disagree_are_reported_and_later_servers_follow(self):
        gateway = self.enrol("a", "s1")
        gateway.start("--gateway-priority=9")
        till = self.enrol("b", "s1", "--group=north")
        till.start(f"--mesh-seeds={gateway.address}")
        self.groups_become({"s1": (True, "partial")})
        self.assertIn("meshctl group add north s1", self.centre.ctl("group", "list", check=False).stderr)
        self.centre.ctl("group", "add", "north", "s1")
        self.receives(gateway, "offers/first")
        self.receives(till, "offers/first")

        gateway.stop()
        till.stop()
        self.centre.ctl("replace", "s1/a", "--out=new.ticket", "--yes")
        new = Server(self.sandbox, "new")
        new.ctl("join", "new.ticket", f"--data={new.data}")
        new.start()
        self.receives(new, "offers/first")

    def test_replays_mistakes_and_foreign_keys_change_nothing(self):
        shop = self.edge("a", "s1")
        for arguments, message in [
            (("group", "add", "nroth", "s1"), "no site or namespace has the group 'nroth'"),
            (("group", "add", "north", "s1", "s9"), "no server or ticket has the site 's9'"),
            (("group", "add", "north", "hq"), "only central servers"),
            (("group", "add", "no rth", "s1"), "not a valid name"),
            (("group", "remove", "north", "s1"), "is not in group 'north'"),
            (("seeds", "set", "localhost"), "is not HOST:PORT"),
            (("seeds", "set", *(f"127.0.0.1:{port}" for port in range(1, 18))), "at most 16"),
        ]:
            result = self.centre.ctl(*arguments, check=False)
            self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
            self.assertIn(message, result.stderr)
        self.centre.ctl("mesh", "create", "foreign", "--name=test")
        refusal = self.centre.ctl("group", "add", "north", "s1", "--keys=foreign", check=False)
        self.assertIn("not signed by an operator of this mesh", refusal.stderr)
        self.assertEqual(self.centre.admin("GET", "/v1/fleet-changes").json()["changes"], [])

        self.centre.ctl("group", "add", "north", "s1")
        self.centre.ctl("group", "remove", "north", "s1", "--yes")
        self.groups_become({"s1": (False, "applied")})
        addition = bytes.fromhex(self.centre.admin("GET", "/v1/fleet-changes").json()["changes"][0])
        self.assertEqual(shop.admin("POST", "/v1/fleet-changes", addition).status, 200)
        altered = addition.replace(b"north", b"south")
        self.assertEqual(shop.admin("POST", "/v1/fleet-changes", altered).json()["code"], "fleet_change_refused")
        self.assertEqual(shop.admin("PUT", "/v1/records/_fleet/x", altered).status // 100, 4)
        self.assertEqual(self.status(shop, "offers/first"), 403)

    def test_two_operators_converge_and_changes_survive_a_key_rotation(self):
        shop = self.edge("a", "s1", "--group=north")
        shutil.copytree(self.mesh.keys, self.sandbox.path / "copy")
        shop.stop()
        self.centre.ctl("group", "add", "north", "s1")
        self.centre.ctl("group", "add", "south", "s1", "--force")
        self.centre.stop()
        shop.start()
        shop.ctl("group", "remove", "north", "s1", "--keys=copy", "--yes")
        self.centre.start()

        def converged():
            peers = [server.admin("GET", "/v1/peers").json()["peers"] for server in (self.centre, shop)]
            return [peer["groups"] for view in peers for peer in view if peer["node"] == "a"] == [["south"]] * 2

        eventually(converged, "both operators' changes")
        self.centre.ctl("keys", "rotate", "enrol", "--confirm=test")
        for server in (self.centre, shop):
            server.wait_for_log("meshd: ready", count=2)
        eventually(converged, "the changes after the rotation")
        stale = self.centre.ctl("group", "add", "north", "s1", "--keys=copy", check=False)
        self.assertIn("enrol key was retired", stale.stderr)

        # A server that has missed the rotation still accepts the old key, but the centre refuses what it signed.
        self.centre.ctl("ticket", "create", "--keys=copy", "--site=s2", "--node=b", "--out=b.ticket")
        offline = Server(self.sandbox, "b")
        offline.start("--join-ticket=b.ticket")
        offline.ctl("group", "add", "north", "s2", "--keys=copy", "--force")
        change = bytes.fromhex(offline.admin("GET", "/v1/fleet-changes").json()["changes"][0])
        self.assertIn(b"retired key", self.centre.admin("POST", "/v1/fleet-changes", change).body)


class Seeds(Fleet):
    def seeds(self, server):
        addresses = server.admin("GET", "/v1/discovery").json()["addresses"]
        return {address["address"] for address in addresses if address["rung"] == "seed"}

    def test_the_centre_moves_after_a_mistyped_seed(self):
        old, typo, new, local = self.centre.address, *(f"127.0.0.1:{free_port()}" for _ in range(3))
        shop = self.enrol("a", "s1")
        shop.start(f"--mesh-seeds={local}")
        self.replicates(shop)

        self.centre.ctl("seeds", "set", typo)
        self.seeds_become({"a": "unreached"})
        self.assertEqual(self.centre.ctl("seeds", "show", check=False).returncode, ExitCode.DEGRADED)
        shop.stop()
        shop.start(f"--mesh-seeds={local}")
        self.replicates(shop)
        self.assertEqual(self.seeds(shop), {old, typo, local})
        self.assertEqual(self.seeds(self.centre), set())

        self.centre.ctl("seeds", "set", new, "--yes")
        eventually(lambda: self.seeds(shop) == {old, new, local}, "the corrected seed")
        self.centre.stop()
        self.centre.address = new
        self.centre.start()
        self.seeds_become({"a": "applied"})
        self.assertEqual(self.seeds(shop), {new, local})
        shop.stop()
        shop.start()
        self.replicates(shop)
        self.assertEqual(self.seeds(shop), {new})
        self.assertEqual(self.centre.ctl("status").returncode, ExitCode.SUCCESS)

        shop.stop()
        self.assertIn(f"{new}, {old}", self.centre.ctl("replace", "s1/a", "--out=new.ticket", "--yes").stdout)

    def test_an_encrypted_server_fetches_its_key_from_the_new_address(self):
        shop = self.edge("a", "s1", join=["--sealed"])
        new = f"127.0.0.1:{free_port()}"
        self.centre.ctl("seeds", "set", new, "--yes")
        self.seeds_become({"a": "unreached"})
        shop.stop()
        self.centre.stop()
        self.centre.address = new
        self.centre.start()
        shop.start(wait=False)
        shop.wait_for_log("meshctl unlock s1/a")
        self.centre.ctl("unlock", "s1/a", "--confirm=a")
        self.seeds_become({"a": "applied"})
