# SPDX-License-Identifier: Apache-2.0
"""The installer of upgrades, in chroots. The scripts isolate themselves after they have downloaded the base system."""

import subprocess
import sys

import pytest
from harness import BIN, old_programs

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.online, pytest.mark.early, pytest.mark.timeout(1800)]


def test_apt_installs_a_signed_package_and_a_failure_restores_the_previous_one(command):
    command(sys.executable, "tools/packaging/tests/installer.py", BIN)


@pytest.fixture
def old_package(sandbox):
    programs = old_programs()
    # The release's own script adds its units and its maintainer scripts.
    package = [programs.parents[1] / "tools/package", "--fast", "--programs", programs, "--out", sandbox.path]
    return subprocess.check_output(package, text=True).strip()


def test_a_fleet_of_the_previous_release_upgrades_by_its_own_installer_and_loses_no_order(command, old_package):
    command(sys.executable, "tools/packaging/tests/fleet_upgrade.py", old_package, BIN)


# The released installer waits out its ten minutes. Process/access/test_loopback.py has the server's part.
@pytest.mark.soak
def test_its_installer_undoes_an_upgrade_that_locks_out_a_local_program_and_says_what_to_do(command, old_package):
    command(sys.executable, "tools/packaging/tests/fleet_upgrade.py", old_package, BIN, "--lockout")
