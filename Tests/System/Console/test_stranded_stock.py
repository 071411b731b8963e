# SPDX-License-Identifier: Apache-2.0
"""The centre shows the counter rights of a dead server, and a manager releases them while it is down."""

import signal

from harness import eventually

from .console import OPERATOR, ConsoleTest, token


class StrandedStock(ConsoleTest):
    def test_a_manager_releases_it(self):
        centre = self.mesh.join("centre")
        centre.start()
        self.mesh.namespace(centre, "stock", "counter", "site", "site")
        office, kitchen = (self.mesh.join(name, "soho") for name in ("office", "kitchen"))
        office.start(f"--mesh-seeds={centre.address}")
        kitchen.start(f"--mesh-seeds={centre.address},{office.address}")
        for server in (office, kitchen):
            server.wait_until_caught_up()
        office.ctl("increment", "stock", "soup", "10")
        eventually(lambda: "soho/kitchen" in office.ctl("rights", "show", "stock", "soup").stdout, "the shares")
        kitchen.stop(signal.SIGKILL)
        eventually(lambda: office.ctl("rights", "status", check=False).returncode == 2, "stranded rights")

        eventually(lambda: b"stock_stranded" in centre.admin("GET", "/v1/sites?max_age=15").body, "the report")
        self.open(centre, token(centre, "support", OPERATOR))
        self.visit("#/fleet/soho")
        self.see("Its share of 1 counter cannot be sold", "Release stock")
        centre.stop()
        self.open(office, token(office, "phone", ["_operator:r"]))
        self.see("ask support to release its stock")

        self.open(office, token(office, "manager", OPERATOR))
        self.see("Its share of 1 counter cannot be sold")
        self.click("Release stock")
        self.see("Pull its power plug")
        self.confirm("Release")
        self.see("Released to soho/office")
        self.assertEqual(office.admin("GET", "/v1/rights/stock/soup").json()["holders"][0]["rights"], 10)
