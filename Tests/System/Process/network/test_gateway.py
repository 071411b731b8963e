# SPDX-License-Identifier: Apache-2.0
"""A site keeps replicating when its gateway's disk is full."""

import os
import shutil
import subprocess
import unittest

import pytest
from harness import Mesh, Sandbox, eventually


@pytest.mark.root
class GatewayTests(unittest.TestCase):
    def test_a_neighbour_takes_over_from_a_full_gateway(self) -> None:
        sandbox = self.enterContext(Sandbox())
        sandbox.env["MESH_STORE_VOLATILE"] = "true"
        mesh = Mesh(sandbox)
        centre, gateway, neighbour = mesh.join("centre"), mesh.join("one", "s1"), mesh.join("two", "s1")
        disk = sandbox.path / "disk"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=48m", "none", disk], check=True)
        self.addCleanup(lambda: subprocess.run(["umount", "--lazy", disk], check=True))
        gateway.data = shutil.copytree(gateway.data, disk / "data")

        centre.start()
        mesh.namespace(centre, "menu", "register")
        centre.http("PUT", "/v1/records/menu/first", b"1")
        gateway.start("--mesh-seeds", centre.address, "--gateway-priority=9")
        neighbour.start("--mesh-seeds", f"{centre.address},{gateway.address}")
        neighbour.wait_for_log("The link to hq/centre closed")
        eventually(lambda: neighbour.http("GET", "/v1/records/menu/first").status == 200, "the first record")

        with (disk / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk).free)
        for number in range(100):
            centre.http("PUT", f"/v1/records/menu/{number}", os.urandom(60_000))
        neighbour.http("PUT", "/v1/records/menu/order", b"1")
        eventually(lambda: neighbour.http("GET", "/v1/records/menu/99").status == 200, "the centre's records")
        eventually(lambda: centre.http("GET", "/v1/records/menu/order").status == 200, "the site's order")
        self.assertNotEqual(gateway.http("GET", "/v1/records/menu/99").status, 200)
