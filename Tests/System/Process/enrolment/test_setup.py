# SPDX-License-Identifier: Apache-2.0
"""meshctl init, joining at the first start, and finding the keys."""

import unittest

import pytest
from harness import ExitCode, Mesh, Sandbox, Server, eventually


class Setup(unittest.TestCase):
    def setUp(self):
        self.sandbox = self.enterContext(Sandbox())

    @pytest.mark.smoke
    def test_init_makes_a_healthy_centre_that_a_site_can_join(self):
        centre, shop = Server(self.sandbox, "centre"), Server(self.sandbox, "shop")
        self.assertIn("root-1.key", centre.ctl("init", "--name=acme").stdout)
        for key in self.sandbox.path.glob("keys/root-*.key"):
            key.unlink()
        centre.start()
        self.assertRegex(centre.ctl("check").stdout, "^OK")
        centre.ctl("namespace", "create", "menu", "--audience=all", "--writers=central", "--merge=register")
        centre.ctl("put", "menu", "soup", "hot")
        centre.ctl("ticket", "create", "--site=s1", "--node=shop", f"--seed={centre.address}", "--out=ticket")

        # As a container engine provides them: a world-readable secret and an empty volume.
        (self.sandbox.path / "ticket").chmod(0o444)
        shop.data.mkdir(0o755)
        shop.start("--join-ticket=ticket")
        eventually(lambda: shop.http("GET", "/v1/records/menu/soup").body == b"hot", "replication")
        shop.stop()
        eventually(lambda: "no peer is linked" in centre.ctl("check", check=False).stdout, "the centre to warn")
        (self.sandbox.path / "ticket").unlink()
        shop.start("--join-ticket=ticket")
        self.assertEqual(shop.http("GET", "/v1/records/menu/soup").body, b"hot")

    def test_init_overwrites_nothing(self):
        centre = Server(self.sandbox, "centre")
        centre.ctl("init")
        self.assertIn("already belongs", centre.ctl("init", "--keys=other", check=False).stderr)
        self.assertIn("keys is not empty", centre.ctl("init", "--data=other", check=False).stderr)
        self.assertFalse((self.sandbox.path / "other").exists())

    def test_an_edge_server_alone_is_not_healthy(self):
        shop = Mesh(self.sandbox).join("shop", "s1")
        shop.start()
        self.assertRegex(shop.ctl("check", check=False).stdout, "^CRITICAL.*has never reached the centre")

    def test_a_locked_server_stops_cleanly(self):
        shop = Mesh(self.sandbox).join("shop", "s1", sealed=True)
        shop.start(wait=False)
        shop.wait_for_log("meshd: locked")
        self.assertEqual(shop.stop(), ExitCode.SUCCESS)

    def test_keys_are_found_in_order(self):
        def ticket(*flags, **options):
            return self.sandbox.run("meshctl", "ticket", "create", "--site=s", "--node=n", "--out=t", *flags, **options)

        def assert_uses(name, *flags, **options):
            self.sandbox.run("meshctl", "mesh", "create", name, f"--name={name}")
            ticket(*flags, **options)
            self.assertTrue((self.sandbox.path / name / "tickets").exists())

        self.assertIn("$MESH_KEYS", ticket(check=False).stderr)
        assert_uses("keys")
        self.sandbox.run("meshctl", "context", "add", "hq", "--url=http://127.0.0.1:1", "--keys=context")
        self.sandbox.run("meshctl", "context", "use", "hq")
        assert_uses("context")
        assert_uses("variable", env={"MESH_KEYS": "variable"})
        assert_uses("flag", "--keys=flag", env={"MESH_KEYS": "variable"})
