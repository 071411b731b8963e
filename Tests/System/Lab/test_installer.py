# SPDX-License-Identifier: Apache-2.0
"""The installer of upgrades, in a chroot. The script isolates itself after it has downloaded the base system."""

import sys

import pytest
from harness import BIN

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.online, pytest.mark.timeout(1800)]


def test_apt_installs_a_signed_package_and_a_failure_restores_the_previous_one(command):
    command(sys.executable, "tools/packaging/tests/installer.py", BIN)
