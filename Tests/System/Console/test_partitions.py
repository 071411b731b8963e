# SPDX-License-Identifier: Apache-2.0
"""The console of a partitioned centre."""

import time

from harness import Sandbox, eventually
from partitions.fleet import Fleet

from .console import OPERATOR, ConsoleTest, token


class Partitions(ConsoleTest):
    def test_the_console_covers_all_partitions_or_says_what_it_lacks(self):
        fleet = Fleet(self.enterContext(Sandbox()))
        hq = fleet.centres["hq"]
        fleet.mesh.namespace(hq, "meshbridge", "register", "site")
        # s2 belongs to p1, and s1 to p2.
        for site in ("s1", "s2"):
            fleet.add_shop(site, hq).wait_for_log("meshd: ready")
        status = {"bridge": "till", "connector": "orders", "state": "stopped", "updated_ms": int(time.time() * 1000)}
        path = "/v1/records/meshbridge/status/till/orders?ack=central&wait=30s"
        eventually(lambda: fleet.shops["s1"].http("PUT", path, status).status in (200, 201), "the connector's status")
        hq.ctl("index", "create", "meshbridge", "state")
        operator = token(hq, "ops", OPERATOR)
        fleet.begin_split("hq", ["p1", "p2"])
        fleet.finish_split("hq")

        self.open(fleet.centres["p1"], operator)
        self.visit("#/fleet")
        self.see("s1", "s2", "Connector fault", within="main")
        self.assertNotIn("partial", self.text())
        self.visit("#/sql")
        self.type("sql", "SELECT state FROM meshbridge")
        self.click("Run")
        self.see("Select one shard", within=".failure")
        self.type("partition", "p2")
        self.click("Run")
        self.see("stopped", "Only shard p2", within="[aria-label=Result]")
        self.visit("#/record/meshbridge?key=status/till/orders&site=s1")
        self.type("field:state", "running")
        self.click("Save")
        self.confirm("Save")
        stored = fleet.centres["p2"].http("GET", "/v1/records/meshbridge/status/till/orders?site=s1")
        self.assertEqual(stored.json(), {**status, "state": "running"})
        self.visit("#/conflicts")
        self.see("No conflicts.", "partial")
        self.visit("#/fleet")
        fleet.centres["p2"].stop()
        self.see("This response is partial: partition p2 (8000-ffff) is unavailable")
        self.look("fleet-partial")
        self.visit("#/record/meshbridge?site=s1")
        self.type("key", "new")
        self.click("Save")
        self.see("p2", within=".attempt")
