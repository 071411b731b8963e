# SPDX-License-Identifier: Apache-2.0
"""A partitioned centre: splitting it under load, and operating it as one fleet."""

import dataclasses
import functools
import json
import os
import signal
import unittest
from collections import Counter
from contextlib import ExitStack, closing
from http.client import HTTPConnection

from harness import ExitCode, Sandbox, Server, eventually
from partitions.checker import Observations, slot, violations
from partitions.fleet import Fleet, linked_centres
from partitions.scenario import Scenario


def sites_in(half, prefix="shop"):
    """Names that hash into the lower (0) or the upper (1) half."""
    return [name for number in range(50) if slot(name := f"{prefix}{number}") >> 15 == half]


LOW, HIGH = sites_in(0), sites_in(1)


class SplitUnderLoad(unittest.TestCase):
    def test_no_order_is_lost_or_doubled(self):
        with Sandbox() as sandbox:
            seen = Scenario(Fleet(sandbox), sites=6, partitions=3, say=lambda _: None).run()
        self.assertEqual(violations(seen), [])
        self.assertEqual(len(seen.ranges), 3)


class Checker(unittest.TestCase):
    def test_each_broken_promise_is_found(self):
        low, high = (LOW[0], "1"), (HIGH[0], "1")
        good = Observations(
            ranges={"p1": "0000-7fff", "p2": "8000-ffff"},
            attempted=frozenset([low, high]),
            acknowledged=frozenset([low, high]),
            held={"p1": Counter([low]), "p2": Counter([high])},
            links={LOW[0]: frozenset(["p1"])},
            streams={"feed": Counter([low, high])},
        )
        self.assertEqual(violations(good), [])
        for text, change in [
            ("the centre: 1 orders lost", {"held": {"p1": Counter([low])}}),
            ("the centre: 1 orders doubled", {"held": {"p1": Counter([low, low]), "p2": Counter([high])}}),
            ("feed: 1 orders lost", {"streams": {"feed": Counter([low])}}),
            ("feed: 1 orders doubled", {"streams": {"feed": Counter([low, high, high])}}),
            ("invented", {"attempted": frozenset([low])}),
            ("outside its range", {"held": {"p1": Counter([low, high])}}),
            ("is linked with", {"links": {LOW[0]: frozenset(["p1", "p2"])}}),
            ("do not cover", {"ranges": {"p1": "0000-7ffe", "p2": "8000-ffff"}}),
        ]:
            with self.subTest(text):
                self.assertIn(text, "\n".join(violations(dataclasses.replace(good, **change))))


class OneFleet(unittest.TestCase):
    """p1 and p2 have replaced hq. Each test leaves them running."""

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        fleet = cls.fleet = Fleet(cls.sandbox)
        hq = fleet.centres["hq"]
        fleet.mesh.namespace(hq, "orders", "log", "site", "site")
        fleet.mesh.namespace(hq, "notes", "register", "site")
        fleet.mesh.namespace(hq, "prices", "register", "all", "central")
        fleet.mesh.namespace(hq, "offers", "register", "group:north", "central")
        secret = hq.admin("POST", "/v1/tokens", {"name": "app", "allow": ["notes:w"]}).json()["secret"]
        cls.token = {"Authorization": f"Bearer {secret}"}
        hq.http("PUT", "/v1/records/notes/own", b"of hq")
        cls.low, cls.high = (cls.join(site, "a", hq, "--group=north") for site in (LOW[0], HIGH[0]))
        cls.sealed = fleet.add_shop(HIGH[1], hq, sealed=True)
        cls.sealed.wait_for_log("meshd: ready")
        for shop in (cls.low, cls.high, cls.sealed):
            cls.order(shop, "first")
        # It misses the split, so it cannot escrow its key with p2 itself.
        cls.sealed.stop()
        fleet.begin_split("hq", ["p1", "p2"])
        again = ("partition", "split", "hq", "--into=p3=h:1", "--keys=keys", "--out-dir=bad")
        cls.second_split = hq.ctl(*again, check=False).stderr
        cls.while_filling = fleet.partitions(hq), linked_centres(cls.low)
        fleet.finish_split("hq")
        cls.p1, cls.p2 = fleet.centres["p1"], fleet.centres["p2"]

    @classmethod
    def join(cls, site, node, seed, *options):
        server = Server(cls.sandbox, f"{site}-{node}")
        place = [f"--site={site}", f"--node={node}", f"--seed={seed.address}", "--yes", *options]
        cls.sandbox.run("meshctl", "ticket", "create", "--keys=keys", f"--out={server.name}.ticket", *place)
        server.joined = server.ctl("join", f"{server.name}.ticket", f"--data={server.data}")
        server.start()
        return server

    @staticmethod
    def order(shop, key):
        path = f"/v1/records/orders/{key}?ack=central&wait=30s"
        eventually(lambda: shop.http("GET", "/v1/records/orders").status == 200, "the namespace")
        assert shop.http("PUT", path, key.encode()).status in (200, 201)

    def sites(self, at):
        return {site["site"]: site["state"] for site in at.http("GET", "/v1/sites").json()["sites"]}

    def test_sites_stay_with_the_old_centre_while_partitions_fill(self):
        partitions, links = self.while_filling
        self.assertEqual(
            {name: (one["range"], one["state"]) for name, one in partitions.items()},
            {"hq": ("0000-ffff", "serving"), "p1": ("0000-7fff", "filling"), "p2": ("8000-ffff", "filling")},
        )
        self.assertEqual(links, {"hq"})

    def test_a_new_site_finds_its_partition_from_another_partition_or_shop(self):
        for site, seed in ((HIGH[2], self.p1), (HIGH[3], self.low)):
            shop = self.join(site, "a", seed)
            self.order(shop, "new")
            eventually(lambda shop=shop: linked_centres(shop) == {"p2"}, "the shop to be linked with p2 only")
            shop.ctl("leave", "--yes")
            self.assertNotIn(f"orders@site/{site}", self.p1.http("GET", "/v1/status").body.decode())

    def test_a_dry_run_is_checked_by_the_server_that_would_write(self):
        (self.sandbox.path / "dry.csv").write_text("id\ndry\nfirst\n")
        rows = ("dry.csv", "--key=id", "--dry-run")
        forwarded = self.p1.ctl("import", "orders", *rows, f"--site={HIGH[0]}", check=False)
        self.assertRegex(forwarded.stderr, "dry.csv:3: key 'first'.*exists")
        self.assertEqual(self.p2.http("GET", f"/v1/records/orders/dry?site={HIGH[0]}").status, 404)
        self.assertIn("dry.csv:2: key 'dry'", self.low.ctl("import", "prices", *rows, check=False).stderr)

    def test_prices_of_any_partition_reach_every_site(self):
        for number, centre in enumerate((self.p1, self.p2)):
            for path in (f"/v1/records/prices/{number}", f"/v1/records/offers/{number}"):
                self.assertLess(centre.http("PUT", path, b"9").status, 300)
                for shop in (self.low, self.high):
                    eventually(lambda shop=shop, path=path: shop.http("GET", path).body == b"9", path)

    def test_orders_of_both_partitions_expire_everywhere(self):
        policy = ["--audience=site", "--writers=site", "--merge=log", "--retain=5s"]
        self.p1.ctl("namespace", "create", "receipts", "--keys=keys", *policy)
        path, shops = "/v1/records/receipts", {LOW[0]: self.low, HIGH[0]: self.high}
        for shop in shops.values():
            eventually(lambda shop=shop: shop.http("GET", path).status == 200, "the namespace")
            self.assertEqual(shop.http("PUT", f"{path}/1?ack=central&wait=30s", b"1").status, 201)
        for site, shop in shops.items():
            for server in (shop, self.p1, self.p2):
                read = functools.partial(server.http, "GET", f"{path}/1?site={site}")
                eventually(lambda read=read: read().status == 404, f"the order of {site} to expire at {server.name}")
            self.assertEqual(self.p1.http("GET", f"/v1/records/orders/first?site={site}").body, b"first")

    def test_requests_for_another_partitions_site_are_forwarded(self):
        site, large = HIGH[0], os.urandom(60_000)
        self.assertLess(self.p1.http("PUT", f"/v1/records/notes/a?site={site}", large, self.token).status, 300)
        batch = {"namespace": "notes", "site": site, "writes": [{"op": "put", "key": "b", "text": "2"}]}
        self.assertLess(self.p1.http("POST", "/v1/batch", batch).status, 300)
        eventually(lambda: self.high.http("GET", "/v1/records/notes/b").body == b"2", "the batch")
        # The site can still count as stale after the split, or after another test's restart.
        path = f"/v1/records/notes/a?site={site}"
        eventually(lambda: "Mesh-Warning" not in self.p1.http("GET", path).headers, "a read without a warning")
        self.assertEqual(self.p1.http("GET", path).body, large)
        self.assertEqual(self.p1.http("GET", f"/v1/records/orders/first?site={site}", None, self.token).status, 403)
        self.assertIn(b"first", self.p1.http("GET", f"/v1/changes?site={site}&follow=false").body)
        self.assertEqual(self.p1.admin("POST", f"/v1/ask/{site}/a").json()["site"], site)
        self.assertIn(f'"name":"{site}/a"', self.p1.ctl("support-bundle", f"--site={site}").stdout)
        pairing = self.p1.ctl("session", "pair", f"--site={site}", check=False)
        self.assertIn(f"{site}/a: a phone cannot reach", pairing.stderr)
        self.assertEqual(self.p1.admin("GET", "/v1/why/a").json()["code"], "ambiguous")
        self.assertNotIn(f"@site/{site}", self.p1.http("GET", "/v1/status").body.decode())

    def test_the_centres_own_records_and_tokens_work_at_every_partition(self):
        for centre in (self.p1, self.p2):
            self.assertEqual(centre.http("GET", "/v1/records/notes/own", None, self.token).body, b"of hq")
        secret = self.p1.admin("POST", "/v1/tokens", {"name": "later", "allow": ["notes:r"]}).json()["secret"]
        header = {"Authorization": f"Bearer {secret}"}
        eventually(lambda: self.p2.http("GET", "/v1/records/notes/own", None, header).status == 200, "the token")

    def test_an_erasure_reaches_the_sites_of_every_partition(self):
        for shop in (self.low, self.high):
            self.order(shop, "private")
        self.p2.http("PUT", "/v1/records/prices/private", b"1")
        eventually(lambda: self.low.http("GET", "/v1/records/prices/private").status == 200, "the price")
        preview = self.p1.ctl("erase", "orders", "private", "--keys=keys", "--yes", "--wait=60").stdout
        self.assertEqual(preview.count("accepted for orders@site/"), 2)
        self.p1.ctl("erase", "prices", "private", "--keys=keys", "--yes")
        for shop in (self.low, self.high):
            self.assertEqual(shop.http("GET", "/v1/records/orders/private").status, 404)

        def done():
            listed = self.p2.admin("GET", "/v1/erasures").json()["erasures"]
            self.assertEqual(len(listed), 3)
            shared = next(one["id"] for one in listed if one["scope"] == "prices@all")
            servers = self.p2.admin("GET", f"/v1/erasures/{shared}").json()["servers"]
            self.assertEqual(len(servers), len({server["name"] for server in servers}))
            return {server["name"].partition("/")[0] for server in servers if server["state"] == "done"}

        eventually(lambda: self.p2.admin("GET", "/v1/erasures").json()["total"] == 3, "the erasures")
        eventually(lambda: done() >= {"p1", "p2", LOW[0], HIGH[0]}, "all receipts")
        rotation = self.p1.ctl("keys", "rotate", "enrol", "--keys=keys", "--dry-run").stdout
        for erasure in self.p1.admin("GET", "/v1/erasures").json()["erasures"]:
            self.assertEqual(rotation.count(erasure["id"]), 1, erasure["scope"])

    def test_the_fleet_lists_each_connector_once(self):
        path = "/v1/records/notes/status/b/out"
        for server in (self.p1, self.low, self.high):
            server.http("PUT", path, {"bridge": "b", "connector": "out"})
            self.addCleanup(server.http, "DELETE", f"{path}?ack=central&wait=30s")
        eventually(lambda: self.p2.http("GET", path).status == 200, "the centre's record")
        centre, low, high = (f"{site}/b/out" for site in ("hq", LOW[0], HIGH[0]))

        def subjects():
            issues = self.p2.admin("GET", "/v1/peers").json()["issues"]
            return sorted(issue["subject"] for issue in issues if issue["code"] == "connector_unreadable")

        def holders(erasure):
            return sorted(one["name"] for one in self.p2.admin("GET", f"/v1/erasures/{erasure}").json()["connectors"])

        eventually(lambda: subjects() == sorted([centre, low, high]), "the issues")
        for name in (centre, low, high):
            self.assertIn("connector_unreadable", self.p1.ctl("why", name, "-o", "json", check=False).stdout, name)
        for selection, names in (("prices x", [centre, low, high]), (f"orders x --site={HIGH[0]}", [centre, high])):
            erasure = self.p1.ctl("erase", *selection.split(), "--keys=keys", "--yes").stdout.split()[-4]
            eventually(lambda e=erasure, n=names: holders(e) == sorted(n), f"the holders of {selection}")

    def test_the_preview_of_a_shorter_retention_is_complete(self):
        preview = ("namespace", "set", "--retain=9d", "--dry-run")
        self.assertNotIn("partial", self.p1.ctl(*preview, "orders").stdout)
        self.assertNotIn("partial", self.p1.ctl(*preview, "prices").stdout)

    def test_a_response_of_one_partition_says_so(self):
        everything = "/v1/changes?follow=false&namespace="
        own = self.p1.http("GET", everything + "orders")
        self.assertEqual(own.headers["Mesh-Partial"], "8000-ffff")
        self.assertNotIn(HIGH[0].encode(), own.body)
        other = self.p1.http("GET", everything + "orders", None, {"Mesh-Partition": "p2"})
        self.assertIn(HIGH[0].encode(), other.body)
        self.assertIsNone(self.p1.http("GET", everything + "prices").headers["Mesh-Partial"])
        self.assertIn("this response is partial", self.p1.ctl("conflicts", check=False).stderr)

    def test_every_partition_shows_the_whole_fleet(self):
        expected = {"p1": "well", "p2": "well", LOW[0]: "well", HIGH[0]: "well", HIGH[1]: "dark"}
        for centre in (self.p1, self.p2):
            eventually(lambda centre=centre: expected.items() <= self.sites(centre).items(), "all sites")
            peers = json.loads(centre.ctl("peers", "--output=json", check=False).stdout)["peers"]
            members = [f"{one['site']}/{one['node']}" for one in peers if one["state"] in ("self", "alive")]
            self.assertCountEqual(members, ["p1/server1", "p2/server1", f"{LOW[0]}/a", f"{HIGH[0]}/a"])
            self.assertIn(f"{HIGH[1]}: Offline", centre.ctl("check", "--fleet", check=False).stdout)
            eventually(
                lambda centre=centre: f"{HIGH[1]}/" in centre.ctl("why", "orders", check=False).stdout, "the dark site"
            )
        eventually(lambda: self.low.ctl("check", check=False).returncode == ExitCode.SUCCESS, "a healthy shop")

    def test_changes_of_groups_and_seeds_show_the_sites_of_every_partition(self):
        groups = json.loads(self.p1.ctl("group", "list", "north", "--output=json", check=False).stdout)["groups"]
        servers = json.loads(self.p1.ctl("seeds", "show", "--output=json", check=False).stdout)["servers"]
        for rows in (groups, servers):
            self.assertLessEqual({LOW[0], HIGH[0]}, {row["site"] for row in rows})

    def test_views_are_partial_while_a_partition_is_down(self):
        self.p2.process.send_signal(signal.SIGSTOP)
        frozen = self.p1.http("GET", "/v1/peers")
        self.p2.stop(signal.SIGKILL)
        try:
            self.assertIn("did not respond within 5 s", frozen.json()["missing"][0]["reason"])
            self.assertEqual(self.p1.admin("GET", "/v1/why/prices").status, 200)
            self.assertNotEqual(self.p1.ctl("why", "orders", check=False).returncode, ExitCode.SUCCESS)
            sites = self.p1.http("GET", "/v1/sites")
            self.assertEqual(
                [(gap["range"], gap["partition"]) for gap in sites.json()["missing"]], [("8000-ffff", "p2")]
            )
            self.assertEqual(sites.headers["Mesh-Partial"], "8000-ffff")
            self.assertIn(LOW[0], self.sites(self.p1))
            for command in (["sites"], ["peers"], ["check", "--fleet"], ["partition", "list"]):
                result = self.p1.ctl(*command, check=False)
                self.assertEqual(result.returncode, ExitCode.DEGRADED, command)
                self.assertRegex(result.stdout + result.stderr, r"p2 .*(unavailable|unreachable)")
            for path in (f"/v1/records/notes/a?site={HIGH[0]}", "/v1/certificates"):
                self.assertEqual(self.p1.admin("GET", path).json()["code"], "partition_unavailable")
            feed = self.p1.http("POST", "/v1/changes", {"namespaces": ["orders"], "follow": False})
            last = json.loads(feed.body.splitlines()[-1])
            self.assertEqual((last["caught_up"], last["missing"][0]["partition"]), (False, "p2"))
            self.assertIn(LOW[0].encode(), feed.body)
        finally:
            self.p2.start()
        eventually(lambda: self.sites(self.p1).get(HIGH[0]) == "well", "p2 and its site to return")

    def test_a_staged_rollout_waits_for_a_pilot_in_another_partition(self):
        page = self.sandbox.path / "web/index.html"
        page.parent.mkdir()
        page.write_text("new")
        self.high.stop()
        self.p1.ctl("content", "publish", "web", "web", "--keys=keys", f"--stage=site:{LOW[0]},{HIGH[0]}", "--hold=0")

        def votes():
            return self.p2.admin("GET", "/v1/records/_mesh?prefix=stage/").body.decode()

        def stages():
            return self.p1.http("GET", "/v1/content").json()["channels"][0]["releases"][0]["stages"]

        eventually(lambda: "0000-7fff/healthy" in votes(), "the vote of p1")
        self.assertEqual([stage["is_opened"] for stage in stages()], [True, False])
        self.assertEqual(stages()[0]["servers"], 2)
        self.high.start()
        for centre in (self.p1, self.p2):
            eventually(lambda centre=centre: centre.http("GET", "/content/web/").body == b"new", "the last stage")
        servers = self.p1.http("GET", "/v1/content").json()["channels"][0]["servers"]
        self.assertIn((HIGH[0], "active"), [(one["site"], one["phase"]) for one in servers])

    def test_a_server_is_revoked_from_another_partition_and_keeps_its_orders(self):
        site = HIGH[4]
        shop = self.join(site, "stolen", self.p2)
        self.order(shop, "kept")
        revoked = self.p1.ctl("revoke", "stolen", "--keys=keys", "--confirm=stolen")
        self.assertNotIn("does not replicate", revoked.stdout)
        shop.wait_for_log("This server was revoked")
        shop.stop()
        self.assertIn(f"_inventory@site/{site}", self.p2.http("GET", "/v1/status").body.decode())
        self.assertEqual(self.p1.http("GET", f"/v1/records/orders/kept?site={site}").body, b"kept")

    def test_a_sealed_shop_that_missed_the_split_is_unlocked(self):
        self.sealed.start("--mesh-seeds", self.p1.address, wait=False)
        self.addCleanup(self.sealed.stop)
        self.sealed.wait_for_log("locked until an operator")
        self.p1.ctl("unlock", self.sealed.name, f"--confirm={self.sealed.name}")
        self.sealed.wait_for_log("meshd: ready")
        self.order(self.sealed, "unlocked")

    def test_a_second_server_of_a_partition_sees_the_whole_fleet(self):
        second = Server(self.sandbox, "second")
        self.p2.ctl("partition", "add", f"p1/second={second.address}", "--keys=keys", "--out=second.ticket")
        second.ctl("join", "second.ticket", f"--data={second.data}")
        self.p1.stop()
        self.p1.start("--gateway-priority=9")
        second.start()
        eventually(lambda: second.http("GET", "/v1/status").json().get("gateway") == "server1", "the gateway")
        eventually(lambda: linked_centres(second) == {"p1"}, "the second server to give up its WAN links")
        eventually(lambda: second.http("GET", f"/v1/records/orders/first?site={HIGH[0]}").body == b"first", "a read")
        second.ctl("leave")
        second.process.wait(60)

    def test_open_forwarded_requests_are_limited(self):
        with ExitStack() as stack:
            responses = []
            for _ in range(257):
                client = stack.enter_context(closing(HTTPConnection("127.0.0.1", self.p1.http_port, timeout=60)))
                client.request("GET", f"/v1/changes?site={HIGH[0]}&since=now")
                responses.append(client.getresponse())
            self.assertEqual([one.status for one in responses], [200] * 256 + [503])
            self.assertIn(b"256 open calls", responses[-1].read())
        eventually(lambda: self.p1.http("GET", f"/v1/records/orders?site={HIGH[0]}").status == 200, "free calls")

    def test_the_last_server_of_a_range_cannot_leave(self):
        refused = self.p1.ctl("leave", check=False)
        self.assertIn("no other central server covers all of the range 0000-7fff", refused.stderr)

    def test_bad_splits_are_refused(self):
        for text, arguments in [
            ("there is no shard 'hq'", ["hq", "--into=p3=h:1"]),
            ("choose a new name", ["p1", "--into=hq=h:1"]),
            ("choose a new name", ["p1", f"--into={HIGH[0]}=h:1"]),
            ("a name of its own", ["p1", "--into=p3=h:1", "--into=p3=h:2"]),
            ("is invalid for '--into", ["p1", "--into=p3"]),
            ("at most 4 addresses", ["p1", "--into=p3=h:1,h:2,h:3,h:4,h:5"]),
        ]:
            result = self.p1.ctl("partition", "split", *arguments, "--keys=keys", "--out-dir=bad", check=False)
            self.assertIn(text, result.stderr)
        self.assertIn("hq is already being split into p1, p2", self.second_split)
        self.assertFalse((self.sandbox.path / "bad").exists())


class LostPartition(unittest.TestCase):
    def test_its_sites_refill_a_replacement_or_a_new_partition(self):
        fleet = Fleet(self.enterContext(Sandbox()))
        fleet.mesh.namespace(fleet.centres["hq"], "orders", "log", "site", "site")
        shop = fleet.add_shop(HIGH[0], fleet.centres["hq"])
        OneFleet.order(shop, "first")
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")
        p1 = fleet.centres["p1"]
        fleet.centres["p2"].stop(signal.SIGKILL)

        def refill(server):
            server.ctl("join", f"{server.name}.ticket", f"--data={server.data}")
            server.start()
            eventually(lambda: p1.http("GET", f"/v1/records/orders/first?site={HIGH[0]}").body == b"first", "the order")

        spare = Server(fleet.sandbox, "spare")
        spare.address = fleet.centres["p2"].address
        p1.ctl(
            "replace", "p2/server1", f"--seed={p1.address}", "--keys=keys", "--confirm=server1", "--out=spare.ticket"
        )
        refill(spare)
        self.assertEqual(fleet.partitions(p1)["p2"]["range"], "8000-ffff")

        spare.stop(signal.SIGKILL)
        p1.ctl("revoke", "p2/server1", "--keys=keys", "--confirm=server1", "--erase")
        eventually(lambda: p1.admin("GET", "/v1/partitions").json()["uncovered"] == ["8000-ffff"], "the gap")
        for command in (["partition", "list"], ["check", "--fleet"]):
            result = p1.ctl(*command, check=False)
            self.assertEqual(result.returncode, ExitCode.DEGRADED)
            self.assertIn("no partition covers the range 8000-ffff", result.stdout)

        p3 = Server(fleet.sandbox, "p3")
        p1.ctl("partition", "add", f"p3={p3.address}", "--range=8000-ffff", "--keys=keys", "--out=p3.ticket")
        refill(p3)
