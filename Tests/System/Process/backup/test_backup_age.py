# SPDX-License-Identifier: Apache-2.0
"""The age of the last completed backup is a metric and a health issue."""

import re
import signal
import unittest

from harness import ExitCode, Mesh, Sandbox, eventually
from harness.clock import start_shifted

from ..tooling.node import Verdict


def age_in_hours(server):
    found = re.search(rb"^mesh_backup_age_seconds (\S+)", server.admin("GET", "/metrics").body, re.M)
    return found and float(found[1]) // 3600


def overdue(server, command="check"):
    return set(re.findall(r"a backup of (\S+) is overdue", server.ctl(*command.split(), check=False).stdout))


class BackupAge(unittest.TestCase):
    def setUp(self):
        self.mesh = Mesh(self.enterContext(Sandbox()))
        self.centre = self.mesh.join("centre")

    def test_only_a_stored_backup_counts_and_its_time_survives_a_crash(self):
        centre = self.centre
        start_shifted(centre, -60)
        self.assertNotEqual(centre.ctl("backup", "/dev/full", check=False).returncode, ExitCode.SUCCESS)
        self.assertIsNone(age_in_hours(centre))
        centre.ctl("check")
        centre.ctl("backup", "centre.tar")
        centre.stop(signal.SIGKILL)

        centre.start("--backup-max-age=0")
        self.assertEqual(age_in_hours(centre), 60)
        centre.ctl("check")
        centre.stop()

        centre.start()
        self.assertEqual(centre.ctl("check", check=False).returncode, Verdict.WARNING)
        for command in ("check", "check --fleet", "status", "sites", "why hq/centre"):
            self.assertEqual(overdue(centre, command), {"hq/centre"}, command)
        self.assertIn(b'mesh_check_ok{check="backup"} 0', centre.admin("GET", "/metrics").body)
        self.assertEqual(centre.admin("GET", "/readyz").status, 200)
        centre.ctl("backup", "centre.tar")
        self.assertEqual(age_in_hours(centre), 0)
        centre.ctl("check")

    def test_a_shop_is_overdue_only_if_it_is_set_to_expect_backups(self):
        centre, once, never = self.centre, self.mesh.join("a", "s1"), self.mesh.join("b", "s2")
        # The centre's backup is dated in the future.
        for server, hours in ((centre, 9000), (once, -60)):
            start_shifted(server, hours)
            server.ctl("backup", f"{server.name}.tar")
            server.stop()
        start_shifted(never, -25, "--backup-max-age=24")
        self.assertEqual(overdue(never, "status"), set())
        never.stop()

        centre.start()
        once.start(f"--mesh-seeds={centre.address}")
        never.start(f"--mesh-seeds={centre.address}", "--backup-max-age=24")
        eventually(lambda: overdue(centre, "sites") == {"hq/centre", "s2/b"}, "both issues at the centre")
        eventually(lambda: once.ctl("check", "--fleet", check=False).returncode == ExitCode.SUCCESS, "no alarm at s1")
        never.ctl("backup", "backup.tar")
        eventually(lambda: overdue(centre, "sites") == {"hq/centre"}, "the end of the shop's issue")
