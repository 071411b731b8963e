# SPDX-License-Identifier: Apache-2.0
"""Data written by each release from schema 12 on opens whole, and today's programs go on from it.

The PostgreSQL store and meshbridge have their own test_released.py.
"""

import sqlite3
import sys
from contextlib import closing

from harness import TOP, Server, eventually, find_bytes

sys.path.append(str(TOP / "Tests/Compatibility"))
from compat.released import ReleaseTest, linked_partition


def values(server, path):
    response = server.admin("GET", f"/v1/records/{path}")
    return response.status == 200 and {one["key"]: one["value"] for one in response.json()["records"]}


def stored_keys(server):
    """The keys of all rows, including tombstones and hidden versions."""
    with closing(sqlite3.connect(f"file:{server.data}/mesh.sqlite?mode=ro", uri=True)) as database:
        return {key for (key,) in database.execute("SELECT key FROM record")}


class ReleasedData(ReleaseTest):
    def test_every_release_opens_and_replicates(self):
        # The first release needs `meshctl migrate` and has its own test.
        self.for_each_release("data", self.open_release, since="2662e05")

    def open_release(self, sandbox, expected):
        centre, shop, sealed = (Server(sandbox, name) for name in ("centre", "shop", "sealed"))
        # One at a time, so that replication cannot hide a loss.
        for server in (centre, shop):
            server.start()
            self.assert_serves(server, expected[server.name])
            retry = server.http("POST", "/v1/records/stock/shirt/increment", {"by": -3}, {"Idempotency-Key": "sale"})
            self.assertEqual(retry.status, 200)
            self.assertEqual(server.http("GET", "/v1/records/stock/shirt").json(), {"value": 97})
            self.assertEqual(server.stop(), 0)

        centre.start()
        shop.start("--mesh-seeds", centre.address, "--http-loopback=token")
        token = {"Authorization": "Bearer " + (sandbox.path / "till.token").read_text().strip()}
        self.assertEqual(shop.http("GET", "/v1/records/menu/soup").status, 401)
        self.assertEqual(shop.http("GET", "/v1/records/menu/soup", headers=token).json(), {"cents": 450})

        sealed.start("--mesh-seeds", shop.address, wait=False)
        eventually(lambda: "is locked" in shop.ctl("status", check=False).stdout, "the request for the key")
        shop.ctl("unlock", "sealed", "--confirm=sealed")
        # It would ask again only after ten seconds.
        sealed.stop()
        sealed.start("--mesh-seeds", shop.address)
        self.assert_serves(sealed, {path: body for path, body in expected["sealed"].items() if "orders" not in path})
        eventually(lambda: centre.http("GET", "/v1/records/orders/unsent").json() == {"soup": 3}, "the unsent order")

        centre.ctl("namespace", "create", "new", "--keys=keys", "--audience=all", "--writers=any", "--merge=log")
        centre.ctl("put", "new", "key", "value")
        eventually(lambda: sealed.http("GET", "/v1/records/new/key").body == b"value", "a new write")


class ReleasedBackup(ReleaseTest):
    def test_a_backup_rebuilds_its_server_and_undoes_a_deletion(self):
        self.for_each_release("backup", self.restore)

    def restore(self, sandbox, expected):
        centre, shop = Server(sandbox, "centre"), Server(sandbox, "shop")
        centre.ctl("restore", "centre.backup", "--verify")
        centre.ctl("restore", "centre.backup", f"--data={centre.data}")
        centre.start()
        self.assert_serves(centre, expected["centre"])

        shop.start("--mesh-seeds", centre.address)
        eventually(lambda: values(centre, "orders").get("later") == {"soup": 4}, "the write after the backup")
        eventually(lambda: centre.http("GET", "/v1/records/menu/steak").status == 404, "the deletion after the backup")
        centre.ctl("restore", "centre.backup", "--namespace=menu", "--only-deleted", "--yes")
        eventually(lambda: shop.http("GET", "/v1/records/menu/steak").json() == {"cents": 1900}, "the restored value")


class ReleasedRemovals(ReleaseTest):
    """The server `absent` has missed every removal, and offers the records again."""

    def test_expired_entries_and_collected_tombstones_stay_gone(self):
        self.for_each_release("removals", self.retain)

    def test_an_erasure_holds_and_reaches_the_last_server(self):
        self.for_each_release("removals", self.erase)

    def reunite(self, sandbox, expected):
        centre, shop, absent = servers = [Server(sandbox, name) for name in ("centre", "shop", "absent")]
        # Unlinked at first, so that replication cannot hide a loss.
        for server in (absent, shop, centre):
            server.start()
        for server in (centre, shop):
            self.assert_responds(server, expected[server.name])
        self.assertEqual(values(absent, "orders"), {"expired-1": 1, "expired-2": 1})
        self.assertEqual(values(absent, "prices"), {"collected": 1, "kept": 1, "unsent": 3})
        self.assertEqual(values(absent, "members"), {"alice-key": "alice-value", "bob": 1})
        for server in (shop, absent):
            self.assertEqual(server.stop(), 0)
            server.start("--mesh-seeds", centre.address)
        return servers

    def retain(self, sandbox, expected):
        centre, shop, absent = servers = self.reunite(sandbox, expected)

        # A revived entry would expire again after three seconds, so look at every step.
        def has_caught_up():
            for server in (centre, shop):
                self.assertEqual(stored_keys(server) & {"expired-1", "expired-2", "collected"}, set(), server.name)
            prices = [values(server, "prices") for server in servers]
            return values(absent, "orders") == {} and prices == [{"kept": 1, "unsent": 3}] * 3

        eventually(has_caught_up, "the absent server to catch up")

        # Today's purge lists continue those of the release.
        self.assertEqual(shop.http("PUT", "/v1/records/orders/expired-1?ack=central&wait=30s", 5).status, 201)
        for server in servers:
            eventually(lambda server=server: values(server, "orders") == {}, f"the next expiry at {server.name}")

    def erase(self, sandbox, expected):
        centre, _, _ = servers = self.reunite(sandbox, expected)
        erasure = expected["erasure"]
        self.assertEqual([one["name"] for one in erasure["servers"] if one["state"] != "done"], ["s2/absent"])
        centre.ctl("erasures", erasure["id"], "--wait=60")
        finished = centre.admin("GET", f"/v1/erasures/{erasure['id']}").json()
        states = {one["name"]: one["state"] for one in finished["servers"]}
        self.assertEqual(states, {one["name"]: "done" for one in erasure["servers"]})
        for server in servers:
            self.assertEqual(values(server, "members"), {"bob": 1}, server.name)
            self.assertEqual(find_bytes(server.data, ["alice"]), {}, server.name)


class ReleasedPartitions(ReleaseTest):
    def test_each_partition_serves_every_site(self):
        self.for_each_release("partitions", self.serve)

    def serve(self, sandbox, expected):
        partitions = {name: Server(sandbox, name) for name in expected["addresses"]}
        for name, server in partitions.items():
            server.address = expected["addresses"][name]
            server.start()

        def await_orders(*keys):
            for server in partitions.values():
                for site in expected["sites"]:
                    wanted = {key: f"{key} of {site}" for key in keys}
                    path = f"orders?site={site}"
                    eventually(lambda s=server, p=path, w=wanted: values(s, p) == w, f"{wanted} at {server.name}")

        # The shops are still down, so they cannot refill a partition.
        await_orders("before-split", "after-split")
        token = {"Authorization": "Bearer " + (sandbox.path / "office.token").read_text().strip()}
        for server in partitions.values():
            listed = server.admin("GET", "/v1/partitions").json()["partitions"]
            self.assertEqual({one["partition"]: one["range"] for one in listed}, expected["ranges"])
            self.assertEqual(values(server, "prices"), {"soup": 450})
            for site in expected["sites"]:
                self.assertEqual(server.http("GET", f"/v1/records/orders?site={site}", headers=token).status, 200)

        # Without a seed, each shop depends on the addresses that it has stored.
        shops = [Server(sandbox, site) for site in expected["sites"]]
        for shop in shops:
            shop.start()
        self.assertEqual(partitions["p1"].http("PUT", "/v1/records/prices/soup", 500).status, 200)
        for shop in shops:
            eventually(lambda shop=shop: values(shop, "prices") == {"soup": 500}, f"the new price at {shop.name}")
            self.assertEqual(linked_partition(shop), expected["sites"][shop.name])
            order = shop.http("PUT", "/v1/records/orders/new?ack=central&wait=30s", f"new of {shop.name}")
            self.assertEqual(order.status, 201)
        await_orders("before-split", "after-split", "unsent", "new")
