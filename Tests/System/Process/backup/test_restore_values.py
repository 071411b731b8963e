# SPDX-License-Identifier: Apache-2.0
"""'meshctl restore --namespace': undoing mistaken writes in a live mesh."""

import os
import pty
import subprocess
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually


class RestoreValues(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.centre, cls.shop = cls.mesh.join("centre"), cls.mesh.join("till", "s1")
        cls.centre.start()
        for name, merge in (("menu", "register"), ("products", "fields"), ("stock", "counter"), ("orders", "log")):
            cls.mesh.namespace(cls.centre, name, merge)
        cls.mesh.namespace(cls.centre, "prices", "register", audience="site", writers="central")
        cls.mesh.namespace(cls.centre, "carts", "register", audience="site", writers="site")
        cls.shop.start("--mesh-seeds", cls.centre.address)
        eventually(lambda: cls.shop.http("GET", "/v1/records/carts").status == 200, "the namespaces")
        cls.backup = cls.sandbox.path / "backup.tar"

    def put(self, path, value, server=None):
        self.assertLess((server or self.centre).http("PUT", f"/v1/records/{path}", value).status, 300)

    def delete(self, path, server=None):
        self.assertLess((server or self.centre).http("DELETE", f"/v1/records/{path}").status, 300)

    def values(self, query, server=None):
        records = (server or self.centre).http("GET", f"/v1/records/{query}&limit=1000").json()["records"]
        return {record["key"]: record.get("value", record.get("base64")) for record in records}

    def restore(self, namespace, *flags, check=True, server=None):
        return (server or self.centre).ctl("restore", self.backup, "--namespace", namespace, *flags, check=check)

    def make_mistake(self, prefix):
        for key in ("same", "deleted", "changed"):
            self.put(f"menu/{prefix}/{key}", 1)
        self.centre.ctl("backup", self.backup)
        self.delete(f"menu/{prefix}/deleted")
        self.put(f"menu/{prefix}/changed", 2)
        self.put(f"menu/{prefix}/added", 2)

    def state(self, prefix, server=None):
        return {key.split("/")[1]: value for key, value in self.values(f"menu?prefix={prefix}/", server).items()}

    def test_a_preview_writes_nothing_and_each_flag_widens_the_restore(self):
        self.put("menu/outside", 1)
        self.make_mistake("a")
        self.delete("menu/outside")
        preview = self.restore("menu", "--prefix=a/", "--dry-run").stdout
        self.assertRegex(preview, r"menu@all +1 +1 +1 +1 +0\nrevert a/changed\nrecreate a/deleted\n$")
        unconfirmed = self.restore("menu", "--prefix=a/", check=False)
        self.assertEqual(unconfirmed.returncode, ExitCode.ERROR)
        self.assertIn("add --yes", unconfirmed.stderr)
        self.assertEqual(self.state("a"), {"same": 1, "changed": 2, "added": 2})
        self.restore("menu", "--prefix=a/", "--yes", "--only-deleted")
        self.assertEqual(self.state("a"), {"same": 1, "deleted": 1, "changed": 2, "added": 2})
        self.restore("menu", "--prefix=a/", "--yes")
        self.assertEqual(self.state("a"), {"same": 1, "deleted": 1, "changed": 1, "added": 2})
        self.restore("menu", "--prefix=a/", "--yes", "--delete-added")
        eventually(lambda: self.state("a", self.shop) == {"same": 1, "deleted": 1, "changed": 1}, "replication")
        self.assertIn("nothing to restore", self.restore("menu", "--prefix=a/", "--delete-added").stdout)
        self.assertEqual(self.centre.http("GET", "/v1/records/menu/outside").status, 404)

    def test_a_key_written_after_the_preview_is_kept(self):
        self.make_mistake("b")
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        command = ["restore", self.backup, "--namespace=menu", "--prefix=b/", "--data", self.centre.data]
        with subprocess.Popen(
            [self.sandbox.programs / "meshctl", *command],
            env=self.sandbox.env,
            stdin=terminal,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
        ) as process:
            prompt = b"meshctl: risk: 2 writes will replace what 'menu' holds now\ntype 'menu' to go ahead: "
            asked = process.stderr.read(len(prompt))
            self.put("menu/b/changed", 3)
            os.write(keyboard, b"menu\n")
            self.assertEqual(asked, prompt)
            self.assertIn(b"'b/changed' was not restored: it has changed since the preview", process.stderr.read())
        self.assertEqual(process.returncode, ExitCode.ERROR)
        self.assertEqual(self.state("b"), {"same": 1, "deleted": 1, "changed": 3, "added": 2})

    def test_many_keys_and_binary_values(self):
        keys = [f"c/{number}{'é' * (number % 3)}" for number in range(600)]
        writes = [{"op": "put", "key": key, "base64": "/wA=", "content_type": "image/png"} for key in keys]
        self.assertEqual(self.centre.http("POST", "/v1/batch", {"namespace": "menu", "writes": writes}).status, 200)
        self.centre.ctl("backup", self.backup)
        writes = [{"op": "delete", "key": key} for key in keys[50:]]
        self.centre.http("POST", "/v1/batch", {"namespace": "menu", "writes": writes})
        self.assertIn("and 530 more", self.restore("menu", "--prefix=c/", "--yes").stdout)
        self.assertEqual(self.values("menu?prefix=c/"), dict.fromkeys(keys, "/wA="))
        self.assertEqual(self.centre.http("GET", "/v1/records/menu/c/300").headers["Content-Type"], "image/png")

    def test_fields_counters_and_logs(self):
        shirt = {"name": "Shirt", "cents": 2000, "note": None}
        for key in ("shirt", "hat"):
            self.put(f"products/{key}", shirt)
        self.centre.ctl("increment", "stock", "shirt", 10)
        self.put("orders/1", "soup")
        self.centre.ctl("backup", self.backup)
        before = self.values("products?prefix=")
        self.centre.ctl("patch", "products", "shirt", '{"cents":2,"name":null,"shelf":"B7"}')
        self.delete("products/hat")
        self.centre.ctl("increment", "stock", "shirt", 990)
        self.centre.ctl("increment", "stock", "hat", 5)
        self.put("orders/2", "tea")
        for _ in range(2):
            results = [self.restore(name, "--yes", "--delete-added") for name in ("products", "stock", "orders")]
            self.assertEqual(self.values("products?prefix="), before)
            self.assertEqual(self.values("stock?prefix="), {"shirt": {"value": 10}, "hat": {"value": 5}})
            self.assertEqual(self.values("orders?prefix="), {"1": "soup", "2": "tea"})
        self.assertEqual([result.stdout.splitlines()[-1] for result in results], ["nothing to restore"] * 3)
        self.assertIn("a log has no deletion", results[2].stderr)

    def test_sites(self):
        self.put("prices/tea?site=hq", 1)
        self.put("prices/tea?site=s1", 2)
        self.put("carts/7", 3, self.shop)
        eventually(lambda: self.values("carts?site=s1"), "replication")
        # The shop must have the price now, so that its absence later shows that the deletion has arrived.
        eventually(lambda: self.values("prices?site=s1", self.shop), "the price")
        self.centre.ctl("backup", self.backup)
        self.delete("prices/tea?site=hq")
        self.delete("prices/tea?site=s1")
        self.delete("carts/7", self.shop)
        self.assertIn("leaving out prices@site/s1", self.restore("prices", "--yes").stderr)
        self.assertEqual((self.values("prices?site=hq"), self.values("prices?site=s1")), ({"tea": 1}, {}))
        eventually(lambda: not self.values("prices?site=s1", self.shop), "replication")
        self.assertIn("may not write", self.restore("prices", "--yes", check=False, server=self.shop).stderr)
        self.restore("prices", "--yes", "--site=*")
        self.assertEqual(self.values("prices?site=s1"), {"tea": 2})
        self.restore("carts", "--yes", server=self.shop)
        self.assertEqual(self.values("carts?site=s1", self.shop), {"7": 3})

    def test_values_come_from_a_copy_made_by_sqlite3(self):
        self.put("menu/d/tea", 1)
        copy = self.sandbox.path / "copy.sqlite"
        subprocess.run(["sqlite3", self.centre.data / "mesh.sqlite", f".backup {copy}"], check=True)
        self.delete("menu/d/tea")
        self.centre.ctl("restore", copy, "--namespace=menu", "--prefix=d/", "--yes")
        self.assertEqual(self.state("d"), {"tea": 1})

    def test_wrong_arguments_are_explained(self):
        self.centre.ctl("backup", self.backup)
        self.assertIn("no namespace 'meun'", self.restore("meun", check=False).stderr)
        self.assertEqual(self.restore("_mesh", check=False).returncode, ExitCode.USAGE)
        self.assertEqual(
            self.centre.ctl("restore", self.backup, "--data=x", "--prefix=a", check=False).returncode, ExitCode.USAGE
        )
        with Sandbox() as elsewhere:
            stranger = Mesh(elsewhere).join("centre")
            stranger.start()
            self.assertIn("another mesh", self.restore("menu", "--yes", check=False, server=stranger).stderr)
