# SPDX-License-Identifier: Apache-2.0
"""A consumer that moves to a neighbour does not keep records that have expired meanwhile."""

from harness import eventually
from harness.clock import start_shifted

from .test_feed_cursors import checkpoint, create, events


def test_a_neighbour_sends_an_expiry_that_is_older_than_its_latest_changes(centre):
    centre.namespace("orders", "log")
    second = centre.add("second", "hq")
    create(centre, "orders/a")
    second.wait_for_body("orders/a", b"warm")
    since = checkpoint(centre, "&namespace=orders")
    centre.ctl("namespace", "set", "orders", "--retain=1s", f"--keys={centre.mesh.keys}", "--yes")
    eventually(lambda: not second.keys("orders"), "the expiry")
    centre.kill()
    second.stop()
    start_shifted(second, 1)
    create(second, "menu/later")
    *changes, _ = events(second, f"&namespace=orders&since={since}")
    assert [(change["key"], change["removal"]) for change in changes] == [("a", "expired")]
