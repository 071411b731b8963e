# SPDX-License-Identifier: Apache-2.0
"""till.py fill|drain SETTINGS: a till with a durable queue. It makes the same writes as till.mjs."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from holdfast import Queue, Site, delete, increment, patch, put

SETTINGS: dict[str, str] = json.loads(sys.argv[2])
NAME: str = SETTINGS["name"]


@contextmanager
def connect(state: str) -> Iterator[tuple[Site, Queue]]:
    timeout = 60 if state == "online" else 0
    with Site(SETTINGS[state], SETTINGS["token"], timeout=timeout) as site, Queue(site, SETTINGS["queue"]) as queue:
        yield site, queue


def count(queue: Queue) -> dict[str, int]:
    return {"waiting": queue.waiting(), "refused": len(queue.refused())}


def fill() -> object:
    sale = [increment("stock", NAME, -1)]
    with connect("online") as (site, queue):
        site.put("menu", f"{NAME}/taken", "first")
        queue.add([put("menu", f"{NAME}/taken", "second", if_absent=True)])
        queue.flush()
        # The server has this sale and the queue will have it too, as after a lost response.
        site.batch(sale, idempotency_key=NAME)
    with connect("offline") as (_, queue):
        queue.add(sale, idempotency_key=NAME)
        queue.add([put("orders", NAME, {"soup": 2}, series=NAME), increment("stock", NAME, -2)])
        queue.add([put("products", NAME, {"name": "Café", "cents": 1})])
        queue.add([patch("products", NAME, {"cents": 2, "size": "M"})])
        queue.add([put("menu", f"{NAME}/binary", bytes([0, 128, 255]), ttl="1d")])
        queue.add([delete("menu", f"{NAME}/taken")])
        return count(queue)


def drain() -> object:
    with connect("offline") as (_, queue):
        before = count(queue)
        queue.add([patch("products", NAME, {"cents": 3})])
    with connect("online") as (_, queue):
        queue.flush()
        [refused] = queue.refused()
        queue.requeue(refused)
        queue.flush()
        return {"before": before, "refusal": refused.reason.split(":")[0], "after": count(queue)}


if __name__ == "__main__":
    print(json.dumps({"fill": fill, "drain": drain}[sys.argv[1]]()))
