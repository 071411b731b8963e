# SPDX-License-Identifier: Apache-2.0
"""A holder and its standby share a key, but must not take each other for clones."""

import time

import pytest
from harness.pgcluster import url_of

from .suite import StoreTest

# The module then has its own network namespace, which no beacon leaves.
pytestmark = pytest.mark.root
DISCOVERY = ["--discovery-enabled=true", "--discovery-interfaces=lo"]
BEACON_SECONDS_MAX = 12


class Beacons(StoreTest):
    def test_a_holder_that_is_cut_off_from_the_database_is_no_clone(self):
        proxy = self.proxy()
        centre = self.centre(standbys=1)
        first, second = centre.hosts
        centre.launch(first, *DISCOVERY, url=url_of(proxy))
        centre.holder()
        centre.launch(second, *DISCOVERY)
        proxy.disconnect()
        second.wait_for_log("meshd: ready")
        time.sleep(BEACON_SECONDS_MAX)
        metrics = second.http("GET", "/metrics").body.decode()
        self.assertRegex(metrics, r'"beacon_own"} [1-9]')
        self.assertRegex(metrics, r'"duplicate_node"} 0')
