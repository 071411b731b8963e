# SPDX-License-Identifier: Apache-2.0
"""Changing some options of a namespace, and the preview of what a change removes."""

import os
import pty
import subprocess
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually

from ..changes.test_feed import put_all
from ..retention.test_retention import keys, policy

ORDERS = ("--audience=site", "--writers=site", "--merge=log")


class NamespaceSet(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.mesh = Mesh(cls.sandbox)
        cls.centre, cls.shop = cls.mesh.join("centre"), cls.mesh.join("shop", "s1")
        cls.centre.start()
        cls.shop.start("--mesh-seeds", cls.centre.address)

    def namespace(self, *words, check=True):
        return self.centre.ctl("namespace", *words, check=check)

    def options(self, name):
        view = policy(self.centre, name)
        return view["writers"], view["ack"], view.get("retain")

    def preview(self, name, *options, code=ExitCode.SUCCESS, at=None):
        result = (at or self.centre).ctl("namespace", "set", name, *options, "--dry-run", check=False)
        self.assertEqual(result.returncode, code, result.stderr)
        return result.stdout

    def at_terminal(self, answer, *words):
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, f"{answer}\n".encode())
        command = [self.sandbox.programs / "meshctl", "namespace", *words, f"--data={self.centre.data}"]
        where = {"cwd": self.sandbox.path, "env": self.sandbox.env}
        return subprocess.run(command, stdin=terminal, capture_output=True, text=True, timeout=60, **where)

    def test_create_with_change_keeps_omitted_options(self):
        self.namespace("create", "kept", *ORDERS, "--ack=site:2", "--retain=400d")
        self.namespace("create", "kept", *ORDERS, "--change", "--retain=500d")
        self.assertEqual(self.options("kept"), ("site", "site:2", "500d"))
        self.namespace("create", "kept", "--change", "--ack=local", "--yes")
        self.assertEqual(self.options("kept"), ("site", "local", "500d"))

    def test_set_changes_only_what_is_given(self):
        self.namespace("create", "one", *ORDERS, "--ack=site:2", "--retain=400d")
        changed = self.namespace("set", "one", "--retain=90d", "--yes")
        self.assertIn("ack site:2, retain 90d (was 400d)", changed.stderr)
        self.namespace("set", "one", "--writers=any")
        self.assertEqual(self.options("one"), ("any", "site:2", "90d"))
        self.namespace("set", "one", "--ack=local", "--retain=forever", "--yes")
        self.assertEqual(self.options("one"), ("any", "local", None))
        self.assertIn("nothing was signed", self.namespace("set", "one", "--ack=local").stderr)

    def test_retiring_keeps_the_other_options(self):
        self.namespace("create", "spent", *ORDERS, "--ack=site:2", "--retain=400d")
        self.namespace("retire", "spent", "--confirm=spent")
        self.assertEqual(self.options("spent"), ("nobody", "site:2", "400d"))

    def test_bad_input_changes_nothing(self):
        self.mesh.namespace(self.centre, "stock", "counter")
        for words, code, message in [
            (("set", "stock"), ExitCode.USAGE, "at least one"),
            (("set", "stock", "--retain=9"), ExitCode.USAGE, "--retain must be"),
            (("set", "stock", "--ack=site:0"), ExitCode.USAGE, "--ack must be"),
            (("set", "stock", "--ack=central", "--confirm=other"), ExitCode.ERROR, "--confirm must be"),
            (("set", "absent", "--ack=local"), ExitCode.NOT_FOUND, "unknown namespace"),
            (("create", "absent", "--change", "--merge=log"), ExitCode.USAGE, "needs --audience, --writers"),
        ]:
            result = self.namespace(*words, check=False)
            self.assertEqual(result.returncode, code, words)
            self.assertIn(message, result.stderr)
        self.assertEqual(self.options("stock"), ("any", "local", None))

    def test_a_shorter_period_is_previewed_and_confirmed(self):
        self.namespace("create", "orders", *ORDERS, "--retain=400d")
        self.wait_for_orders([], self.shop)
        put_all(self.shop, "orders", ["a", "b", "c"])
        self.wait_for_orders(["a", "b", "c"], self.centre)
        eventually(lambda: ": 3 of 3 now" in self.preview("orders", "--retain=1s"), "three old entries")
        self.assertIn(": 0 of 3 now", self.preview("orders", "--retain=1d"))
        self.assertNotIn("partial", self.preview("orders", "--retain=1d"))
        self.assertNotIn("!", self.preview("orders", "--retain=500d"))
        self.assertIn("would strand 3 records", self.preview("orders", "--merge=register", code=ExitCode.ERROR))
        at_shop = self.preview("orders", "--retain=1d", code=ExitCode.DEGRADED, at=self.shop)
        self.assertIn("the count is partial: s1/shop is not central", at_shop)

        refused = self.at_terminal("no", "create", "orders", *ORDERS, "--change", "--retain=1s")
        self.assertIn(": 3 of 3 now", refused.stderr)
        self.assertEqual((refused.returncode, self.options("orders")[2]), (ExitCode.ERROR, "400d"))
        self.assertEqual(self.at_terminal("no", "set", "orders", "--retain=500d").returncode, ExitCode.SUCCESS)
        self.assertEqual(self.at_terminal("orders", "set", "orders", "--retain=9d").returncode, ExitCode.SUCCESS)
        self.assertEqual(self.options("orders")[2], "9d")
        self.assertIn(": 3 of 3 now", self.namespace("set", "orders", "--retain=1s", "--yes").stderr)
        self.wait_for_orders([], self.centre)

    def wait_for_orders(self, expected, server):
        eventually(lambda: keys(server, "orders") == expected, f"{expected} on {server.name}")

    def test_the_preview_of_a_register_counts_tombstones(self):
        self.mesh.namespace(self.centre, "prices", "register")
        put_all(self.centre, "prices", ["a", "b", "c"])
        self.centre.ctl("delete", "prices", "b")
        eventually(lambda: ": 1 of 3 records now" in self.preview("prices", "--retain=1s"), "one old tombstone")

    def test_a_token_that_cannot_count_still_gets_a_warning(self):
        self.mesh.namespace(self.centre, "private", "log")
        put_all(self.centre, "private", ["a"])
        self.centre.ctl("token", "create", "--name=policies", "--allow=_mesh:w", "--out=token")
        remote = (f"--url=http://127.0.0.1:{self.centre.http_port}", "--token-file=token")
        self.assertIn("cannot count them", self.namespace("set", "private", "--retain=9d", "--yes", *remote).stderr)
        self.assertEqual(self.options("private")[2], "9d")
