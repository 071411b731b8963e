# SPDX-License-Identifier: Apache-2.0
"""The centre raises no false alarms about a site."""

import math
import time
import unittest
from typing import Any

from harness import Mesh, Sandbox, eventually, free_port


class HealthTests(unittest.TestCase):
    def setUp(self) -> None:
        self.mesh = Mesh(self.enterContext(Sandbox()))
        self.centre, self.site = self.mesh.join("centre"), self.mesh.join("shop", "s1")
        self.centre.start()

    def shop(self) -> Any:
        peers = self.centre.admin("GET", "/v1/peers").json()["peers"]
        return next((peer for peer in peers if peer["node"] == "shop"), {})

    def test_behind_counts_user_records_only(self) -> None:
        self.site.start("--mesh-seeds", self.centre.address)
        eventually(lambda: self.shop().get("behind") == 0, "a comparison")
        self.site.stop()
        self.centre.wait_for_log("link_ended")
        for name in ("menu", "a", "b", "c"):
            self.mesh.namespace(self.centre, name, "register")
        self.centre.http("PUT", "/v1/records/menu/soup", b"1")
        self.assertEqual(eventually(lambda: self.shop()["behind"], "the count"), 1)

    def test_an_outdated_seed_is_no_trouble_while_the_centre_is_linked(self) -> None:
        outdated = f"127.0.0.1:{free_port()}"
        self.site.start("--mesh-seeds", f"{outdated},{self.centre.address}")
        eventually(lambda: self.shop().get("behind") == 0, "a comparison")

        def failures() -> int:
            addresses = self.site.admin("GET", "/v1/discovery").json()["addresses"]
            return sum(row["failures"] for row in addresses if row["address"] == outdated)

        eventually(lambda: failures() >= 3, "three failed dials")
        failed = time.monotonic()
        # A server whose records have changed reports sooner.
        self.mesh.namespace(self.centre, "menu", "register")
        eventually(lambda: time.monotonic() - failed > self.shop().get("report_seconds", math.inf), "a later report")
        self.assertNotIn("seed_silent", self.shop()["trouble"])
        self.assertRegex(self.site.ctl("check", check=False).stdout, "^OK")
