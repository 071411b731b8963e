# SPDX-License-Identifier: Apache-2.0
"""A consumer that moves to a neighbour does not keep records that have expired meanwhile."""

from harness import eventually

from ..tooling.node import problem
from .test_feed_cursors import FEED, checkpoint, create


def test_a_checkpoint_from_before_an_expiry_is_gone_at_a_neighbour(centre):
    centre.namespace("orders", "log")
    second = centre.add("second", "hq")
    since = checkpoint(centre, "&namespace=orders")
    create(centre, "orders/a")
    second.wait_for_body("orders/a", b"warm")
    centre.ctl("namespace", "set", "orders", "--retain=1s", f"--keys={centre.mesh.keys}", "--yes")
    eventually(lambda: not second.keys("orders"), "the expiry")
    assert problem(second.get(f"{FEED}&namespace=orders&since={since}")) == (410, "cursor_gone")
