# SPDX-License-Identifier: Apache-2.0
"""A holder and its standby share a key, but must not take each other for clones."""

import re
import time

import pytest
from harness import eventually
from harness.pgcluster import url_of

from .suite import StoreTest

# The module then has its own network namespace, which no beacon leaves.
pytestmark = pytest.mark.root
DISCOVERY = ["--discovery-enabled=true", "--discovery-interfaces=lo"]
BEACON_SECONDS_MAX = 12


def events(server, name):
    """None while the database is unavailable."""
    found = re.search(rf'"{name}"}} (\d+)', server.http("GET", "/metrics").body.decode())
    return found and int(found[1])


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
        self.assertIsNone(first.process.poll())
        self.assertGreater(events(second, "beacon_own"), 0)
        self.assertEqual(events(second, "duplicate_node"), 0)

    def test_beacons_resume_after_an_outage(self):
        proxy = self.proxy()
        centre = self.centre(url_of(proxy))
        centre.start(*DISCOVERY)
        server = centre.holder()
        proxy.disconnect()
        time.sleep(centre.lease + 1)
        proxy.reconnect()
        heard = eventually(lambda: events(server, "beacon_own"), "the end of the outage")
        eventually(lambda: (events(server, "beacon_own") or 0) > heard, "another beacon")
