# SPDX-License-Identifier: Apache-2.0
"""The key directory accounts for the servers that a restored centre does not know."""

import json
import shutil
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually, find_bytes


class UnknownServers(unittest.TestCase):
    def setUp(self):
        self.mesh = Mesh(self.enterContext(Sandbox()))
        centre = self.centre = self.mesh.join("centre")
        centre.start()
        self.mesh.namespace(centre, "customers", "register")
        centre.http("PUT", "/v1/records/customers/1", "alice@example.com")
        centre.ctl("backup", "centre.backup")
        self.shop = self.mesh.join("a", "shop1")
        self.shop.start("--mesh-seeds", centre.address)
        eventually(lambda: find_bytes(self.shop.data, ["alice@"]), "the record at the shop")
        self.shop.stop()
        centre.stop()
        shutil.rmtree(centre.data)
        centre.ctl("restore", "centre.backup", f"--data={centre.data}")
        centre.start()
        centre.ctl("erase", "customers", "1", "--yes")
        [erasure] = centre.admin("GET", "/v1/erasures").json()["erasures"]
        self.erasure = erasure["id"]
        eventually(lambda: centre.admin("GET", f"/v1/erasures/{self.erasure}").json()["confirmed"], "the receipt")

    def report(self, *options):
        """Return the exit code, the states of the shop's servers, and whether the tickets were checked."""
        result = self.centre.ctl("erasures", self.erasure, "--output=json", *options, check=False)
        view = json.loads(result.stdout)
        states = [one["state"] for one in view["servers"] if one["name"] == "shop1/a"]
        return result.returncode, states, view.get("tickets_checked")

    def test_a_server_that_joined_after_the_backup_counts_until_it_has_erased(self):
        self.assertEqual(self.report(), (ExitCode.DEGRADED, ["unseen"], True))
        listed = self.centre.ctl("erasures", check=False)
        self.assertEqual((listed.returncode, listed.stdout.split()[-1]), (ExitCode.DEGRADED, "1/2"))
        self.assertEqual(self.report("--known-only"), (ExitCode.SUCCESS, [], False))
        self.assertEqual(self.report("--keys=missing"), (ExitCode.DEGRADED, [], False))
        hidden = self.mesh.keys.rename(self.mesh.keys.with_name("hidden"))
        self.assertIn("cannot tell whether the centre knows every server", self.centre.ctl("erasures").stderr)
        hidden.rename(self.mesh.keys)

        self.centre.ctl("namespace", "create", "orders", "--audience=site", "--writers=any", "--merge=log")
        self.centre.ctl("erase", "orders", "1", "--site=hq", "--yes", "--wait=60")
        waited = self.centre.ctl("erase", "orders", "1", "--site=shop1", "--yes", "--wait=0", check=False)
        self.assertRegex(waited.stdout, "shop1/a +unseen")

        # Older releases did not write this file.
        (self.mesh.keys / "ticket-bodies").unlink()
        self.assertEqual(self.report(), (ExitCode.DEGRADED, ["unseen"], True))
        self.shop.start("--mesh-seeds", self.centre.address)
        self.assertEqual(self.report("--wait=60"), (ExitCode.SUCCESS, ["done"], True))
        self.assertFalse(find_bytes(self.shop.data, ["alice@"]))

    def test_it_can_be_replaced_and_revoked(self):
        self.centre.ctl("replace", "shop1/a", "--out=new.ticket", "--yes")
        old, _ = self.centre.ctl("ticket", "list", "--unused", "--output=name").stdout.split()
        self.assertIn(f"one of its tickets: {old}", self.centre.ctl("revoke", "a", "--confirm=a", check=False).stderr)
        self.centre.ctl("revoke", old, "--dry-run")
        self.assertEqual(self.report(), (ExitCode.DEGRADED, ["unseen", "unseen"], True))
        revoked = self.centre.ctl("revoke", old, "--confirm=a", "--since=2020-01-01T00:00:00Z", check=False)
        self.assertEqual(revoked.returncode, ExitCode.DEGRADED, revoked.stderr)
        self.assertEqual(self.report(), (ExitCode.DEGRADED, ["former", "unseen"], True))
        self.shop.start("--mesh-seeds", self.centre.address)
        eventually(lambda: self.shop.http("PUT", "/v1/records/customers/2", "bob").status >= 400, "the revocation")
