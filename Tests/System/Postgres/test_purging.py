# SPDX-License-Identifier: Apache-2.0
"""Retention and erasure delete rows from the database."""

from harness import eventually

from ..Process.changes.test_feed import check_expiry_after_an_absence
from .suite import StoreTest, put


class Purging(StoreTest):
    def keys(self, table, scope):
        """The keys of all rows, tombstones and superseded versions included."""
        statement = f"SELECT encode(key, 'escape') FROM holdfast.{table} WHERE scope = '{scope}' ORDER BY 1"
        return self.database.sql(statement).split()

    def dump(self):
        source = ["-h", self.database.folder, "-p", self.database.port, "-U", "holdfast"]
        return self.sandbox.run("/usr/bin/pg_dump", *source).stdout

    def test_a_file_is_served_and_erased(self):
        _, hq = self.serve()
        self.mesh.namespace(hq, "photos", "register")
        body = bytes(range(251)) * 2000
        self.assertEqual(hq.http("PUT", "/v1/files/photos/a", body).status, 201)
        self.assertEqual(hq.http("GET", "/v1/files/photos/a").body, body)
        self.assertEqual([one["key"] for one in hq.http("GET", "/v1/records/photos").json()["records"]], ["a"])
        self.assertGreater(len(self.keys("record", "photos@all")), 8)
        hq.ctl("erase", "photos", "a", "--yes", f"--keys={self.mesh.keys}")
        eventually(lambda: not self.keys("record", "photos@all"), "the erasure")

    def test_a_returning_consumer_receives_expiry_events(self):
        _, hq = self.serve()
        check_expiry_after_an_absence(self, self.mesh, hq)

    def test_an_idle_counter_is_removed_with_the_cells_of_both_writers(self):
        centre, hq = self.serve()
        shop = self.shop(centre)
        policy = ["--merge=counter", "--audience=site", "--writers=any", f"--keys={self.mesh.keys}"]
        hq.ctl("namespace", "create", "seats", *policy)
        eventually(lambda: shop.http("GET", "/v1/records/seats").status == 200, "the policy")
        for server, amount in ((hq, 5), (shop, -2)):
            path, headers = "/v1/records/seats/a/increment?site=s1", {"Idempotency-Key": f"by{amount}"}
            self.assertEqual(server.http("POST", path, {"by": amount}, headers).status, 200)
        eventually(lambda: self.keys("record", "seats@site/s1").count("a") >= 2, "both cells")
        hq.ctl("namespace", "create", "seats", *policy, "--retain=2s", "--change", "--yes")
        eventually(lambda: self.keys("record", "seats@site/s1") == [], "the removal")
        self.expect(shop, "seats", [])

    def test_retention_and_erasure(self):
        centre, hq = self.serve()
        keys = f"--keys={self.mesh.keys}"
        shop = self.shop(centre)
        for key in ("changed", "deleted", "kept", "alice-key"):
            put(hq, f"menu/{key}", "alice-value" if "alice" in key else 1)
        put(shop, "orders/1", "soup", "?ack=central")
        cursor = hq.http("GET", "/v1/records/menu").json()["cursor"]
        put(hq, "menu/changed", 2)
        self.assertEqual(hq.http("DELETE", "/v1/records/menu/deleted").status, 200)
        self.assertEqual(self.keys("record", "menu@all").count("deleted"), 2)

        for name, merge, audience in [("menu", "register", "all"), ("orders", "log", "site")]:
            policy = [f"--merge={merge}", f"--audience={audience}", "--writers=any", "--retain=3s"]
            hq.ctl("namespace", "create", name, *policy, "--change", "--yes", keys)
        eventually(lambda: self.keys("record", "menu@all") == ["alice-key", "changed", "kept"], "the collection")
        eventually(lambda: self.keys("record", "orders@site/s1") == [], "the expiry")
        self.expect(shop, "orders", [])
        self.assertEqual(self.keys("notice", "orders@site/s1"), ["1"])

        put(hq, "menu/alice-key", "alice-new")
        self.assertIn(b"alice".hex(), self.dump())
        erasure = hq.ctl("erase", "menu", "alice-key", "--yes", "--wait=60", keys).stdout
        self.assertNotIn(b"alice".hex(), self.dump())
        (erasure,) = (line.split()[1] for line in erasure.splitlines() if line.startswith("erasure "))
        servers = hq.admin("GET", f"/v1/erasures/{erasure}").json()["servers"]
        self.assertEqual(
            {each["name"]: each["state"] for each in servers}, {"hq/hq": "rows_deleted", "s1/shop": "done"}
        )

        # The database remembers that its feed has lost deletions.
        hq.stop()
        centre.start()
        self.assertEqual(hq.http("GET", f"/v1/changes?follow=false&since={cursor}").status, 410)
        for server in (hq, shop):
            self.expect(server, "menu", [("changed", 2), ("kept", 1)])
