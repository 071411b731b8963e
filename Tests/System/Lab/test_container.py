# SPDX-License-Identifier: Apache-2.0
"""The container image, built in a chroot. The script isolates itself after it has downloaded the base system."""

import sys

import pytest
from harness import BIN

pytestmark = [pytest.mark.root, pytest.mark.online, pytest.mark.timeout(1800)]


def test_the_example_of_the_manual_works_with_meshd_as_pid_1(command):
    command(sys.executable, "tools/packaging/tests/container.py", BIN)
