# SPDX-License-Identifier: Apache-2.0
"""Writes and policy changes that would do harm, and keys that several servers wrote at once."""

import json
import re
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually


class OneServer(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.server = cls.mesh.join("centre")
        cls.server.start()
        cls.mesh.namespace(cls.server, "menu", "register")
        cls.mesh.namespace(cls.server, "north", "register", "group:north")
        cls.mesh.namespace(cls.server, "prices", "register", "site")

    def change(self, name, merge, audience="all", writers="any"):
        policy = (f"--audience={audience}", f"--writers={writers}", f"--merge={merge}")
        return self.server.ctl("namespace", "create", name, "--keys=keys", "--change", "--yes", *policy, check=False)

    def test_a_write_for_one_site_to_a_shared_namespace_is_refused(self):
        self.server.ctl("put", "menu", "soup", "450")
        for command in (("put", "menu", "soup", "399"), ("delete", "menu", "soup"), ("put", "north", "soup", "1")):
            result = self.server.ctl(*command, "--site=hq", check=False)
            self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
            self.assertIn("Per-site prices", result.stderr)
        writes = [{"op": "put", "namespace": name, "key": "soup", "value": 399} for name in ("prices", "menu")]
        for path, members in (("/v1/batch", {"site": "hq"}), ("/v1/batch?site=hq", {})):
            self.assertEqual(self.server.http("POST", path, {"writes": writes, **members}).json()["code"], "bad_site")
        self.assertEqual(self.server.ctl("get", "menu", "soup", "--site=hq").stdout, "450")
        self.assertEqual(self.server.http("GET", "/v1/records/prices/soup").status, 404)

    def test_an_unknown_site_gets_a_warning(self):
        (self.mesh.sandbox.path / "rows.csv").write_text("sku,cents\nb,1\n")
        for command in (("put", "prices", "a", "1"), ("list", "prices"), ("import", "prices", "rows.csv", "--key=sku")):
            with self.subTest(command[0]):
                self.assertEqual(self.server.ctl(*command, "--site=s99").stderr.count("site 's99'"), 1)
                self.assertNotIn("warning: no server", self.server.ctl(*command, "--site=hq").stderr)
        self.assertIn("s99", self.server.http("PUT", "/v1/records/prices/c?site=s99", 1).json()["warning"])

    def test_a_policy_change_must_leave_records_usable(self):
        for merge, changes in (
            ("register", [("register", "site"), ("register", "group:north"), ("counter", "all"), ("fields", "all")]),
            ("log", [("register", "all")]),
        ):
            name = f"kept-{merge}"
            self.mesh.namespace(self.server, name, merge)
            self.server.ctl("put", name, "key", "value")
            for change in changes:
                with self.subTest(merge=merge, change=change):
                    result = self.change(name, *change)
                    self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
                    self.assertIn(f"records of {name}@all", result.stderr)
            self.assertEqual(self.change(name, merge, writers="central").returncode, ExitCode.SUCCESS)
            self.assertEqual(self.server.ctl("get", name, "key").stdout, "value")

    def test_an_empty_namespace_can_change_and_is_listed_once(self):
        self.mesh.namespace(self.server, "typo", "register")
        self.assertEqual(self.change("typo", "log", "site").returncode, ExitCode.SUCCESS)

        def rows(*flags):
            lines = self.server.ctl("namespace", "list", *flags).stdout.splitlines()
            return sorted(re.split("  +", line)[3:-2] for line in lines if line.startswith("typo"))

        self.assertEqual(rows(), [["log", "local", "forever"]])
        wide = [["log", "local", "current", "forever"], ["register", "local", "replaced", "forever"]]
        self.assertEqual(rows("-o", "wide"), wide)

    def test_a_token_that_may_only_add_is_told_that_a_log_key_exists(self):
        self.mesh.namespace(self.server, "orders", "log")
        token = self.server.admin("POST", "/v1/tokens", {"name": "adder", "allow": ["orders:a", "menu:a"]}).json()
        headers = {"Authorization": f"Bearer {token['secret']}"}
        for name, refusal in (("orders", 409), ("menu", 412)):
            statuses = [self.server.http("PUT", f"/v1/records/{name}/added", n, headers).status for n in (1, 2)]
            self.assertEqual(statuses, [201, refusal])


class AfterAPartition(unittest.TestCase):
    # A NUL takes six bytes in JSON, so three such values fill a page.
    VALUES = tuple(b"%d" % n + bytes(65535) for n in range(4))

    @classmethod
    def setUpClass(cls):
        cls.mesh = mesh = Mesh(cls.enterClassContext(Sandbox()))
        cls.centre = centre = mesh.join("centre")
        cls.shops = shops = [mesh.join(f"shop{n}", f"s{n}") for n in range(3)]
        centre.start()
        for name, merge in (("notes", "register"), ("orders", "log"), ("empty", "register")):
            mesh.namespace(centre, name, merge)
        for shop in shops:
            shop.start(f"--mesh-seeds={centre.address}")
        for shop in shops:
            eventually(lambda shop=shop: shop.http("GET", "/v1/records/empty").status == 200, "the namespaces")
        centre.stop()

        def write(server, value):
            for path in ("notes/a", "notes/b", "orders/1"):
                assert server.http("PUT", f"/v1/records/{path}", value).status == 201
            server.stop()

        for shop, value in zip(shops, cls.VALUES[1:], strict=True):
            write(shop, value)
        centre.start()
        write(centre, cls.VALUES[0])
        centre.start()
        for shop in shops:
            shop.start(f"--mesh-seeds={centre.address}")
        for path in ("notes/a", "notes/b", "orders/1"):
            eventually(
                lambda path=path: centre.http("HEAD", f"/v1/records/{path}").headers["Mesh-Siblings"] == "3", path
            )

    def test_siblings_come_in_pages(self):
        path = "/v1/records/notes/a?siblings=all"
        first = self.centre.http("GET", path).json()
        last = self.centre.http("GET", f"{path}&after={first['next']}").json()
        self.assertEqual((len(first["records"]), len(last["records"]), last.get("next")), (3, 1, None))
        self.assertEqual(self.centre.http("GET", f"{path}&after=00.3").status, 412)
        self.assertEqual(self.centre.http("GET", f"{path}&after={first['next']}0").status, 400)
        lines = self.centre.ctl("get", "notes", "a", "--siblings").stdout.splitlines()
        self.assertCountEqual([json.loads(line)["text"].encode() for line in lines], self.VALUES)

    def test_conflicts_come_in_pages_and_include_log_keys(self):
        page = self.centre.http("GET", "/v1/conflicts").json()
        self.assertEqual(([one["key"] for one in page["conflicts"]], page["next"]), (["a"], "notes@all:a"))
        everything = self.centre.ctl("conflicts", "-o", "name", check=False)
        self.assertEqual(everything.stdout.splitlines(), ["notes@all a", "notes@all b", "orders@all 1"])
        self.assertEqual(everything.returncode, ExitCode.DEGRADED)
        self.assertIn("log keys with several entries", self.centre.ctl("conflicts", "orders").stderr)

    def test_an_empty_namespace_keeps_its_audience_while_a_writer_is_unreachable(self):
        self.shops[0].stop()
        eventually(lambda: self.centre.ctl("peers", "--state=away", check=False).stdout.count("shop0"), "the outage")
        policy = ("--audience=site", "--writers=any", "--merge=register")
        result = self.centre.ctl(
            "namespace", "create", "empty", "--keys=keys", "--change", "--yes", *policy, check=False
        )
        self.assertNotEqual(result.returncode, ExitCode.SUCCESS)
        self.assertIn("site s0 is unreachable", result.stderr.splitlines()[-1])
        preview = self.centre.ctl("namespace", "set", "empty", *policy, "--dry-run", check=False)
        self.assertEqual(preview.returncode, ExitCode.ERROR)
        self.assertIn("site s0 is unreachable", preview.stdout)
