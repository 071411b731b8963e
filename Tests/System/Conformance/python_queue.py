# SPDX-License-Identifier: Apache-2.0
"""python_queue.py ONLINE OFFLINE TOKEN TOKEN: two users take turns at a queue, and the first one's process dies."""

import os
import signal
import sys
import time

from holdfast import PendingBatch, Queue, Site, increment

ONLINE, OFFLINE, ANNA, BEN = sys.argv[1:]
PATH = "python.queue"

signal.alarm(120)  # This is the deadline of all waits below.

with Site(OFFLINE, ANNA, timeout=0) as site, Queue(site, PATH) as queue:
    cancelled, sent, _ = (queue.add([increment("stock", "python", by)]) for by in (100, 1, 10))
    assert queue.pending()[0] == PendingBatch(cancelled, [increment("stock", "python", 100)], sent=False)
    assert queue.cancel(queue.pending()[0])
    assert not queue.cancel(cancelled)

with Site(OFFLINE, ANNA, timeout=0) as site, Queue(site, "emptied.queue") as queue:
    cancelled = queue.add([increment("stock", "python", 100)])
    while not queue.trouble:
        time.sleep(0.05)
    assert queue.cancel(cancelled)
    while queue.trouble:
        time.sleep(0.05)

if os.fork() == 0:
    Queue(Site(ONLINE, ANNA, patience=20), PATH, on_delivered=lambda *_: os._exit(0)).flush(60)
    os._exit(1)
assert os.wait()[1] == 0

with Site(OFFLINE, ANNA, timeout=0) as site, Queue(site, PATH) as queue:
    assert not queue.cancel(sent)

with Site(ONLINE, BEN, patience=20) as site, Queue(site, PATH) as queue:
    assert queue.flush(60)
    [refused] = queue.refused()
    assert (refused.id, refused.reason.split(":")[0]) == (sent, "other_identity")

results = []
with Site(ONLINE, ANNA, patience=20) as site, Queue(site, PATH, on_delivered=lambda *one: results.append(one)) as queue:
    queue.requeue(refused)
    assert queue.flush(60)
assert [(batch.id, list(written.values)) for batch, written in results] == [(sent, [1])], results
