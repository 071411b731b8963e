# SPDX-License-Identifier: Apache-2.0
"""Revoking a replacement makes its predecessor a member again, and the commands say what to do."""

import signal
import unittest

from harness import Mesh, Sandbox, Server, eventually


class RevokedReplacement(unittest.TestCase):
    def test_the_predecessor_blocks_the_first_split_until_it_is_revoked_too(self):
        sandbox = self.enterContext(Sandbox())
        mesh = Mesh(sandbox)
        centre, old, new = mesh.join("centre"), mesh.join("a", "s1"), Server(sandbox, "new")
        centre.start()

        def run_briefly(server):
            server.start("--mesh-seeds", centre.address)
            server.wait_until_caught_up()
            server.stop(signal.SIGKILL)

        def await_outdated(count):
            eventually(lambda: len(centre.admin("GET", "/v1/partitions").json()["outdated"]) == count, "the members")

        run_briefly(old)
        centre.ctl("replace", "s1/a", "--out=new.ticket")
        new.ctl("join", "new.ticket", f"--data={new.data}")
        run_briefly(new)
        revoke = ("revoke", "s1/a", "--confirm=a", "--erase")
        split = ("partition", "split", "hq", "--into=p1=127.0.0.1:1", "--into=p2=127.0.0.1:2", "--out-dir=tickets")
        seed = f"--seed={centre.address}"

        self.assertIn("becomes s1/a again", centre.ctl(*revoke).stdout)
        await_outdated(1)
        self.assertIn("revoke only those that are gone for good", centre.ctl(*split, seed, check=False).stderr)

        centre.ctl(*revoke)
        await_outdated(0)
        centre.ctl(*split, seed)
