# SPDX-License-Identifier: Apache-2.0
"""Meshes that are upgraded from each release while tills sell."""

import pytest
from harness import old_programs

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.early, pytest.mark.timeout(1800)]


@pytest.mark.parametrize("commit", ["2662e05", "b074268e", "b789e0fb", "a2088b0d"])
def test_a_rolling_upgrade_loses_no_sale(command, commit):
    command("cluster/chaos", "--sales=500", "--seed=1", "--upgrade-from", old_programs(commit))


def test_the_day_of_an_operator_loses_no_order(command):
    command("cluster/day", "--old", old_programs("2662e05"))
