# SPDX-License-Identifier: Apache-2.0
"""Data directories written by each release from schema 12 on open whole."""

import json
import subprocess
import unittest

from harness import TOP, Sandbox, Server, eventually

RELEASES = TOP / "Tests/Compatibility/Releases"
# A position in the change feed and a duration, which differ between starts.
VOLATILE = {"cursor", "took_ms"}


class ReleasedData(unittest.TestCase):
    def assert_contains(self, actual, expected, where):
        """Today's response may have additional fields."""
        if isinstance(expected, dict):
            for name in expected.keys() - VOLATILE:
                self.assertIn(name, actual, where)
                self.assert_contains(actual[name], expected[name], f"{where}.{name}")
        elif isinstance(expected, list):
            self.assertEqual(len(actual), len(expected), where)
            for index, item in enumerate(expected):
                self.assert_contains(actual[index], item, f"{where}[{index}]")
        else:
            self.assertEqual(actual, expected, where)

    def assert_serves(self, server, responses):
        for path, body in responses.items():
            self.assert_contains(server.admin("GET", path).json(), body, f"{server.name} {path}")
        self.assertEqual(server.admin("GET", "/v1/records/menu/deleted").status, 404)
        self.assertEqual(server.admin("GET", "/v1/records/menu/disputed").headers["Mesh-Siblings"], "1")
        self.assertEqual(server.admin("GET", "/content/web/").body, b"<h1>Menu</h1>")

    def open_release(self, sandbox, release):
        subprocess.run(["tar", "-xpf", RELEASES / release / "data.tar.xz", "-C", sandbox.path], check=True)
        expected = json.loads((sandbox.path / "expected.json").read_text())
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
        sealed.wait_for_log("meshd: ready")
        self.assert_serves(sealed, {path: body for path, body in expected["sealed"].items() if "orders" not in path})
        eventually(lambda: centre.http("GET", "/v1/records/orders/unsent").json() == {"soup": 3}, "the unsent order")

        centre.ctl("namespace", "create", "new", "--keys=keys", "--audience=all", "--writers=any", "--merge=log")
        centre.ctl("put", "new", "key", "value")
        eventually(lambda: sealed.http("GET", "/v1/records/new/key").body == b"value", "a new write")

    def test_every_release_opens_and_replicates(self):
        # The first release needs `meshctl migrate` and has its own test.
        releases = [line.split()[0] for line in (RELEASES / "list").read_text().splitlines()[1:]]
        self.assertTrue(releases)
        for release in releases:
            with self.subTest(release), Sandbox() as sandbox:
                self.open_release(sandbox, release)
