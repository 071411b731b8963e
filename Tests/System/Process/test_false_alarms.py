# SPDX-License-Identifier: Apache-2.0
"""The centre raises no false alarms about a site."""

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
        self.site.start("--mesh-seeds", f"127.0.0.1:{free_port()},{self.centre.address}")
        eventually(lambda: self.shop().get("behind") == 0, "a comparison")
        # Three failed dials and the report that follows them.
        time.sleep(8)
        self.assertNotIn("seed_silent", self.shop()["trouble"])
        self.assertRegex(self.site.ctl("check", check=False).stdout, "^OK")
