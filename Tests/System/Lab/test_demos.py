# SPDX-License-Identifier: Apache-2.0
"""The demos, each of which checks its own result."""

import pytest
from harness import BIN

pytestmark = [pytest.mark.root, pytest.mark.timeout(900)]


@pytest.mark.parametrize("demo", ["demo", "demo --loopback", "shop", "demo-brokers", "demo-postgres --short"])
def test_it_succeeds(command, demo):
    command(*f"cluster/{demo}".split(), "--programs", BIN)
