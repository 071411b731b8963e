# SPDX-License-Identifier: Apache-2.0
"""Which events a consumer is told may be repeats, and how often its progress is stored."""

import shutil
import time

from harness import eventually

from .test_leases import Consumer, leases

# ProgressPace allows a burst of saves, and one more for each interval and for each batch of events.
SAVE_BURST = 5
SAVE_INTERVAL_SECONDS = 30
EVENTS_PER_SAVE = 10


def site_server(centre, merge):
    centre.namespace("orders", merge, "site")
    return centre.add("a", "york")


def start_consumer(server):
    """Return a consumer that has handled one new order, so that later ones are unflagged."""
    consumer = Consumer(server)
    eventually(lambda: consumer.fence, "the lease")
    key = f"first-{consumer.fence}"
    server.put(f"orders/{key}", {})
    eventually(lambda: key in dict(consumer.handled), "the first event")
    return consumer


def test_a_restored_server_flags_the_orders_that_it_gets_back(centre):
    a = site_server(centre, "log")
    earlier = start_consumer(a)
    a.ctl("backup", "backup.tar")
    a.put("orders/own", {})
    centre.put("orders/central?site=york", {})
    centre.wait_for_body("orders/own?site=york", b"{}")
    eventually(lambda: len(earlier.handled) == 3, "both orders")
    a.kill()
    centre.stop()
    shutil.rmtree(a.data)
    a.ctl("restore", "backup.tar", "--data", a.data)
    a.start()
    consumer = start_consumer(a)
    centre.start()
    a.wait_for_body("orders/own", b"{}")
    a.wait_for_body("orders/central", b"{}")
    a.put("orders/last", {})
    eventually(lambda: ("last", False) in consumer.handled, "a new order")
    consumer.stop()
    assert not {("own", False), ("central", False)} & set(consumer.handled)


def test_a_write_that_two_servers_applied_is_one_event(centre):
    a = site_server(centre, "register")
    b = centre.add("b", "york")
    a.wait_for_states("b", "alive")
    key = {"Idempotency-Key": "order-7"}
    centre.stop()
    a.stop()
    b.put("orders/7", {}, key)
    b.stop()
    a.start()
    consumer = start_consumer(a)
    a.put("orders/7", {}, key | {"Mesh-Retry": "true"})
    eventually(lambda: "7" in dict(consumer.handled), "the retried order")
    centre.start()
    b.start()
    eventually(lambda: len(consumer.handled) == 3, "the other copy")
    consumer.stop()
    assert consumer.ids[1] == consumer.ids[2]
    assert consumer.handled[1:] == [("7", True), ("7", True)]


def test_progress_is_stored_at_once_on_release_but_not_for_every_order(centre):
    a = site_server(centre, "log")
    began = time.monotonic()
    consumer = start_consumer(a)

    def sequence():
        return max(one["sequence"] for one in a.admin("GET", "/v1/records/_status?prefix=lease/").json()["records"])

    eventually(lambda: leases(a)[0].get("backlog") == 0, "the first save")
    before = sequence()
    orders = SAVE_BURST + 3
    for number in range(orders):
        a.put(f"orders/{number}", {})
        # The server considers a save once a second, so without the pace it would store each order.
        time.sleep(1.25)
    eventually(lambda: len(consumer.handled) > orders, "every order")
    saves = sequence() - before
    intervals = (time.monotonic() - began) // SAVE_INTERVAL_SECONDS
    assert saves <= SAVE_BURST + intervals + len(consumer.handled) // EVENTS_PER_SAVE
    consumer.stop()
    successor = start_consumer(a)
    successor.stop()
    assert len(successor.handled) == 1
