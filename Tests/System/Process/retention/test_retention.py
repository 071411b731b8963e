# SPDX-License-Identifier: Apache-2.0
"""Retention, tombstone collection and dropped namespaces, on real servers with periods of seconds."""

import itertools
import json
import shutil
import sqlite3
import subprocess
import unittest
from contextlib import closing

from harness import ExitCode, Mesh, Sandbox, Server, eventually

from ..changes.test_feed import Consumer, check_expiry_after_an_absence, lines, put_all


def keys(server, namespace, site="s1"):
    response = server.http("GET", f"/v1/records/{namespace}?limit=1000" + (f"&site={site}" if site else ""))
    return [record["key"] for record in response.json()["records"]] if response.status == 200 else None


def rows(server, namespace):
    """Stored rows, tombstones and superseded versions included."""
    with closing(sqlite3.connect(f"file:{server.data}/mesh.sqlite?mode=ro", uri=True)) as db:
        query = "SELECT key FROM record JOIN scope ON scope.id = scope WHERE name LIKE ? ORDER BY key"
        return [key for (key,) in db.execute(query, (f"{namespace}@%",))]


def policy(server, name):
    return next(one for one in server.admin("GET", "/v1/namespaces").json()["namespaces"] if one["name"] == name)


class Site(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())
        self.mesh = Mesh(self.sandbox)
        self.centre, self.shop = self.mesh.join("centre"), self.mesh.join("shop", "s1")
        self.centre.start()

    def start(self, server):
        server.start("--mesh-seeds", self.centre.address)

    def create(self, name, merge, *flags, audience="site", check=True):
        writers = "site" if audience == "site" else "any"
        rule = [f"--audience={audience}", f"--writers={writers}", f"--merge={merge}", f"--keys={self.mesh.keys}"]
        return self.centre.ctl("namespace", "create", name, *rule, *flags, check=check)

    def wait_for_keys(self, namespace, expected, *servers, site="s1"):
        for server in servers:
            eventually(lambda s=server: keys(s, namespace, site) == expected, f"{expected} on {server.name}")

    def wait_for_rows(self, namespace, expected, *servers):
        for server in servers:
            eventually(lambda s=server: rows(s, namespace) == expected, f"the rows {expected} on {server.name}")

    def wait_for_equal_digests(self, *servers):
        def roots():
            servers[0].ctl("sync", "--wait=0")
            lists = [server.ctl("digest", "-o", "name").stdout.splitlines() for server in servers]
            return {frozenset(line for line in one if "@site/hq" not in line) for one in lists}

        eventually(lambda: len(roots()) == 1, "equal digests")


class Expiry(Site):
    def test_orders_expire_everywhere_once_the_centre_has_held_them(self):
        self.create("orders", "log")
        self.start(self.shop)
        self.wait_for_keys("orders", [], self.shop)
        put_all(self.shop, "orders", ["a", "b"])
        self.wait_for_keys("orders", ["a", "b"], self.centre)
        self.create("other", "log")
        archive = Consumer(namespaces=["orders"])
        self.assertEqual([event["type"] for event in archive.read(self.centre)], ["change", "change"])
        cursor = self.centre.http("GET", "/v1/records/orders?site=s1").json()["cursor"]

        self.assertIn("--change", self.create("orders", "log", "--retain=3s", check=False).stderr)
        self.create("orders", "log", "--retain=3s", "--change", "--yes")
        self.wait_for_rows("orders", [], self.centre, self.shop)
        self.assertEqual([(e["type"], e["key"]) for e in archive.read(self.centre)], [("expiry", "a"), ("expiry", "b")])
        removed = [line for line in lines(self.centre, f"namespace=orders&site=s1&since={cursor}") if "key" in line]
        self.assertEqual([(line["key"], line["removal"]) for line in removed], [("a", "expired"), ("b", "expired")])

        # Without the centre, an order outlives any period. An expired key is free again.
        self.centre.stop()
        self.assertEqual(self.shop.http("PUT", "/v1/records/orders/a", b"again").status, 201)

        def age():
            return self.shop.admin("GET", "/v1/status").json().get("unsent_seconds", 0)

        eventually(lambda: age() > 6, "two periods to pass")
        self.assertEqual(keys(self.shop, "orders"), ["a"])
        self.centre.start()
        # The centre lists the order for only three seconds, so its expiry counts as evidence too.
        eventually(lambda: any(e.get("key") == "a" for e in archive.read(self.centre)), "the order at the centre")
        self.wait_for_rows("orders", [], self.centre, self.shop)
        self.wait_for_equal_digests(self.shop, self.centre)

    def test_a_returning_consumer_receives_expiry_events(self):
        check_expiry_after_an_absence(self, self.mesh, self.centre)

    def test_a_policy_change_keeps_the_retention_and_bad_periods_are_refused(self):
        self.create("orders", "log", "--retain=400d")
        self.create("orders", "log", "--ack=site:1", "--change")
        self.assertEqual(policy(self.centre, "orders")["retain"], "400d")
        self.assertRegex(self.centre.ctl("namespace", "list").stdout, r"orders .* 400d")
        self.create("orders", "log", "--retain=forever", "--change")
        self.assertNotIn("retain", policy(self.centre, "orders"))
        for period in ("400", "0d", "1y", "-3d", "+3d", "1.5d", "50000d", "d"):
            self.assertIn("--retain must be", self.create("x", "log", f"--retain={period}", check=False).stderr, period)

    def test_a_centre_without_peers_does_not_trust_its_clock(self):
        self.create("orders", "log", "--retain=400d")
        put_all(self.centre, "orders", ["a"])
        self.centre.stop()
        self.centre.start()
        eventually(lambda: "confirms this server's clock" in self.centre.ctl("namespace", "list").stderr, "the reason")


class Tombstones(Site):
    def test_a_server_that_missed_a_collected_tombstone_revives_nothing(self):
        self.create("prices", "register", "--retain=3s", audience="all")
        absent = self.mesh.join("absent", "s2")
        for server in (self.shop, absent):
            self.start(server)
        put_all(self.centre, "prices", ["changed", "deleted", "kept"])
        self.wait_for_keys("prices", ["changed", "deleted", "kept"], self.shop, absent, site=None)
        mirror = Consumer(namespaces=["prices"])
        mirror.read(self.centre)
        cursor = self.centre.http("GET", "/v1/records/prices").json()["cursor"]
        absent.stop()

        put_all(self.shop, "prices", ["changed"], value=2)
        self.assertEqual(self.shop.http("DELETE", "/v1/records/prices/deleted").status, 200)
        self.wait_for_rows("prices", ["changed", "kept"], self.centre, self.shop)

        absent.start()
        self.assertEqual(absent.http("PUT", "/v1/records/prices/offline", b"1").status, 201)
        absent.stop()
        self.start(absent)
        self.wait_for_keys("prices", ["changed", "kept", "offline"], self.centre, self.shop, absent, site=None)
        self.assertEqual(json.loads(absent.http("GET", "/v1/records/prices/changed").body), 2)

        # Consumers that have missed the tombstone have to start again.
        events = mirror.read(self.centre)
        self.assertEqual([event["type"] for event in events], ["reset", "change", "change", "change", "complete"])
        self.assertEqual(self.centre.http("GET", f"/v1/changes?follow=false&since={cursor}").status, 410)

        put_all(absent, "prices", ["deleted"])
        self.wait_for_keys("prices", ["changed", "deleted", "kept", "offline"], self.centre, site=None)


class Revocation(Site):
    def test_the_preview_warns_when_it_discards_purge_lists(self):
        self.create("orders", "log", "--retain=3s")
        self.start(self.shop)
        self.wait_for_keys("orders", [], self.shop)
        put_all(self.shop, "orders", ["a"])
        self.wait_for_rows("orders", [], self.shop)
        preview = ["revoke", "hq/centre", f"--keys={self.mesh.keys}", "--dry-run"]
        self.assertNotIn("purge lists", self.shop.ctl(*preview).stderr)
        self.assertIn("purge lists", self.shop.ctl(*preview, "--since=2020-01-01T00:00:00Z").stderr)


class FullDisk(Site):
    def test_expiry_frees_a_disk_that_orders_have_filled(self):
        self.create("orders", "log")
        shop = Server(self.sandbox, "small")
        shop.data.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m,mode=700", "tmpfs", shop.data]).returncode:
            self.skipTest("mounting a small disk needs root")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(shop.data)], check=True)
        shop.ctl("join", self.mesh.ticket("small", "s1"), f"--data={shop.data}")
        shop.start("--mesh-seeds", self.centre.address, "--store-volatile")
        self.wait_for_keys("orders", [], shop)

        numbers = itertools.count()

        def order(size):
            return shop.http("PUT", f"/v1/records/orders/{next(numbers)}", bytes(size)).status

        for size in (60_000, 1000):
            while (status := order(size)) == 201:
                pass
            self.assertEqual(status, 507)
        self.create("orders", "log", "--retain=3s", "--change", "--yes")
        self.wait_for_rows("orders", [], shop)
        log_bytes = (shop.data / "log.ring").stat().st_size
        eventually(lambda: shutil.disk_usage(shop.data).used - log_bytes < 4 << 20, "the files to shrink")
        self.assertEqual(order(60_000), 201)
        eventually(lambda: shop.http("GET", "/readyz").status == 200, "readiness")


class Drop(Site):
    def test_a_blocked_erasure_does_not_hold_up_a_drop(self):
        signed = f"--keys={self.mesh.keys}"
        for name in ("members", "offers"):
            self.create(name, "register", audience="all")
            put_all(self.centre, name, ["k"])
        with closing(sqlite3.connect(f"file:{self.centre.data}/mesh.sqlite?mode=ro", uri=True)) as reader:
            # An erasure cannot clear the write-ahead log while this snapshot is open.
            reader.execute("BEGIN")
            reader.execute("SELECT count(*) FROM record").fetchall()
            self.centre.ctl("erase", "members", "k", "--yes", signed)
            self.wait_for_rows("members", [], self.centre)
            self.centre.ctl("namespace", "drop", "offers", "--confirm=offers", signed)
            self.wait_for_rows("offers", [], self.centre)
        self.centre.wait_for_log("erasure_done")

    def test_a_drop_removes_every_kind_and_reports_late_writes(self):
        kinds = ("register", "log", "counter", "fields")
        for kind in kinds:
            self.create(kind, kind)
        offline = self.mesh.join("offline", "s2")
        for server, site in ((self.shop, "s1"), (offline, "s2")):
            self.start(server)
            self.wait_for_keys("fields", [], server, site=site)
        offline.stop()
        for kind in ("register", "log", "fields"):
            put_all(self.shop, kind, ["k"], value={"n": 1})
        put_all(self.shop, "register", ["k"], value=2)
        self.shop.ctl("increment", "counter", "k", 1)
        # The centre would keep the second version as a late write if it arrived after the drop.
        eventually(lambda: self.centre.http("GET", "/v1/records/register/k?site=s1").body == b"2", "the second version")
        drop = ["namespace", "drop", f"--keys={self.mesh.keys}"]
        self.assertNotEqual(self.centre.ctl(*drop, "log", "--confirm=wrong", check=False).returncode, ExitCode.SUCCESS)
        for kind in kinds:
            self.wait_for_keys(kind, ["k"], self.centre)
            self.centre.ctl(*drop, kind, f"--confirm={kind}")
        for kind in kinds:
            self.wait_for_rows(kind, [], self.centre, self.shop)
        self.assertEqual(self.shop.http("PUT", "/v1/records/log/new", b"1").status, 403)
        refusal = self.shop.http("PUT", "/v1/records/log/new", b"1").json()
        self.assertEqual(refusal["code"], "not_granted")
        self.assertIn("'log' was dropped", refusal["detail"])
        self.assertIn("was dropped", self.create("log", "log", "--change", check=False).stderr)

        self.centre.stop()
        offline.start()
        put_all(offline, "log", ["late"])
        offline.stop()
        self.centre.start()
        self.start(offline)
        self.wait_for_keys("log", ["late"], self.centre, site="s2")
        self.assertIn("since the drop", self.centre.ctl("namespace", "list").stderr)
        self.centre.stop()
        self.centre.start()
        self.assertIn("since the drop", self.centre.ctl("namespace", "list").stderr)
        self.assertEqual(keys(self.centre, "log", "s2"), ["late"])
