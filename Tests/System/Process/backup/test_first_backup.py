# SPDX-License-Identifier: Apache-2.0
"""A centre that has never been backed up does not stay healthy."""

from harness import eventually
from harness.clock import start_shifted

from .test_backup_age import overdue


def test_a_centre_expects_its_first_backup_unless_a_neighbour_has_one(mesh):
    centre = mesh.join("centre")
    start_shifted(centre, -60)
    centre.ctl("check")
    centre.stop()

    centre.start()
    assert overdue(centre) == {"hq/centre"}
    second = mesh.join("second")
    second.start(f"--mesh-seeds={centre.address}")
    eventually(lambda: second.ctl("sync", check=False).returncode == 0, "the second server to fill")
    assert overdue(centre) == {"hq/centre"}
    second.ctl("backup", "second.tar")
    eventually(lambda: not overdue(centre), "the second server's backup to end the issue")
    second.ctl("leave")
    eventually(lambda: overdue(centre) == {"hq/centre"}, "the issue to return")
