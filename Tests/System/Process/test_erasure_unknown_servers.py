# SPDX-License-Identifier: Apache-2.0
"""An erasure names the servers that a restored centre does not know, and so cannot count."""

import shutil
import unittest

from harness import Mesh, Sandbox, eventually, find_bytes


class UnknownServers(unittest.TestCase):
    def test_a_server_that_joined_after_the_backup_is_named_until_it_returns(self):
        mesh = Mesh(self.enterContext(Sandbox()))
        centre = mesh.join("centre")
        centre.start()
        mesh.namespace(centre, "customers", "register")
        centre.http("PUT", "/v1/records/customers/1", "alice@example.com")
        centre.ctl("backup", "centre.backup")
        shop = mesh.join("a", "shop1")
        shop.start("--mesh-seeds", centre.address)
        eventually(lambda: find_bytes(shop.data, ["alice@"]), "the record at the shop")
        shop.stop()
        centre.stop()
        shutil.rmtree(centre.data)
        centre.ctl("restore", "centre.backup", f"--data={centre.data}")
        centre.start()

        self.assertIn("not counted: shop1/a;", centre.ctl("erase", "customers", "1", "--yes").stderr)
        shop.start("--mesh-seeds", centre.address)
        eventually(lambda: not find_bytes(shop.data, ["alice@"]), "the shop to erase")
        self.assertNotIn("not counted", centre.ctl("erase", "customers", "2", "--yes").stderr)
