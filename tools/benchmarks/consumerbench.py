#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The server CPU that one consumer of the paged feed adds to a write; 'tools/bench consumer' calls it.

A central server holds the orders of BENCH_SITES sites (1,000). One client writes single orders to the sites in turn,
without and with a consumer, in short alternating rounds, so that the machine's changing speed affects both alike.
The last line is one JSON object.
"""

import http.client
import json
import os
import statistics
import threading
import time
from contextlib import closing
from itertools import count
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server

PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
SITES = int(os.environ.get("BENCH_SITES", "1000"))
ROUNDS = int(os.environ.get("BENCH_ROUNDS", "12"))
PORT = 17673
# Writes per round, and the pause after each. At the slow pace every write gets a page of its own.
PACES = {"back_to_back": (400, 0.0), "spaced": (60, 0.035)}
numbers = count()


def write(writes: int, pause: float) -> None:
    with closing(http.client.HTTPConnection("127.0.0.1", PORT)) as connection:
        for _ in range(writes):
            number = next(numbers)
            connection.request("PUT", f"/v1/records/orders/{number}?site=s{number % SITES}", b"x" * 300)
            response = connection.getresponse()
            body = response.read()
            if response.status != 201:
                raise SystemExit(f"a write failed: {body!r}")
            time.sleep(pause)


def consume(events: int, is_ready: threading.Event) -> None:
    with closing(http.client.HTTPConnection("127.0.0.1", PORT, timeout=60)) as connection:
        connection.request("POST", "/v1/changes", json.dumps({"start": "now"}))
        response = connection.getresponse()
        while events > 0:
            page = json.loads(response.readline())
            events -= len(page["events"])
            if page["caught_up"]:
                is_ready.set()


def milliseconds_per_write(server: Server, writes: int, pause: float, has_consumer: bool) -> float:
    is_ready = threading.Event()
    consumer = threading.Thread(target=consume, args=(writes, is_ready))
    if has_consumer:
        consumer.start()
        if not is_ready.wait(60):
            raise SystemExit("the consumer did not catch up")
    before = server.cpu_seconds()
    write(writes, pause)
    if has_consumer:
        consumer.join()
    return 1000 * (server.cpu_seconds() - before) / writes


def main() -> None:
    figures: dict[str, float] = {"sites": SITES, "load_before": os.getloadavg()[0]}
    with Sandbox(PROGRAMS) as sandbox:
        mesh = Mesh(sandbox)
        centre = mesh.join("centre")
        centre.http_port = PORT
        centre.start()
        mesh.namespace(centre, "orders", "log", audience="site")
        write(2 * SITES, 0)
        for name, (writes, pause) in PACES.items():
            rounds = [
                [milliseconds_per_write(centre, writes, pause, has) for has in (False, True)] for _ in range(ROUNDS)
            ]
            alone, followed = (statistics.mean(values) for values in zip(*rounds, strict=True))
            figures[f"{name}_ms"] = round(alone, 2)
            figures[f"{name}_with_consumer_ms"] = round(followed, 2)
            figures[f"{name}_ratio"] = round(followed / alone, 2)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
