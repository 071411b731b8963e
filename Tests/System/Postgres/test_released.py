# SPDX-License-Identifier: Apache-2.0
"""A dump of each release's store loads, and today's meshd goes on from it."""

import sys

from harness import TOP, Server, eventually
from harness.pgcluster import Database, url_of
from harness.pgcluster.servers import NAME

sys.path.append(str(TOP / "Tests/Compatibility"))
from compat.released import ReleaseTest, load_dump


class ReleasedDump(ReleaseTest):
    def test_a_dump_loads_and_serves(self):
        self.for_each_release("postgres", self.load)

    def load(self, sandbox, expected):
        database = Database(sandbox)
        database.start()
        try:
            load_dump(database, NAME)
            self.serve(sandbox, database, expected)
        finally:
            database.stop()

    def serve(self, sandbox, database, expected):
        centre, shop, vault = (Server(sandbox, name) for name in ("centre", "shop", "vault"))
        # Alone at first, so that replication cannot hide a loss.
        centre.start(f"--store-url={url_of(database)}", "--store-lease=3")
        self.assert_serves(centre, expected["centre"])
        retry = centre.http("POST", "/v1/records/stock/shirt/increment", {"by": 100}, {"Idempotency-Key": "delivery"})
        self.assertEqual(retry.status, 200)
        self.assertEqual(centre.http("GET", "/v1/records/stock/shirt").json(), {"value": 97})

        # Only the database has the key of this sealed server.
        vault.start("--mesh-seeds", centre.address, wait=False)
        eventually(lambda: "is locked" in centre.ctl("status", check=False).stdout, "the request for the key")
        centre.ctl("unlock", "vault", "--confirm=vault")
        # It would ask again only after ten seconds.
        vault.stop()
        vault.start("--mesh-seeds", centre.address)
        self.assertEqual(vault.http("GET", "/v1/records/menu/soup").json(), {"cents": 450})

        shop.start("--mesh-seeds", centre.address)
        eventually(lambda: centre.http("GET", "/v1/records/orders/later").json() == {"soup": 4}, "the later write")
        self.assertEqual(centre.http("PUT", "/v1/records/orders/new", b"new").status, 201)
        eventually(lambda: shop.http("GET", "/v1/records/orders/new").body == b"new", "a new write")
