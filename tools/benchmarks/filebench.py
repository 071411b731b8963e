#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A file goes from a shop's server through its gateway to the centre, over a slow link that flaps.

The same server takes four orders a second with ack=central, first without the file and then with it.
Exits 1 if the file is damaged or late, or adds 32 MiB to a server. The last line is one JSON object.
"""

import argparse
import itertools
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from harness import Mesh, Sandbox, Server, eventually
from harness.network.line import CENTRE, SITE, Line, Shape
from harness.pgcluster import Database, url_of

TARGET_MIB = 32
ORDER_INTERVAL = 0.25


def memory_mib(server: Server, field: str) -> float:
    lines = Path(f"/proc/{server.process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) / 1024


def reset_peak(server: Server) -> float:
    """Return the resident memory, from which the kernel now measures the peak."""
    Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")
    return memory_mib(server, "VmRSS")


class Fleet:
    def __init__(self, sandbox: Sandbox, line: Line, options: argparse.Namespace, store: list[str]) -> None:
        mesh = Mesh(sandbox)
        self.sender, self.relay = mesh.join("sender", "s1"), mesh.join("relay", "s1")
        self.centre = mesh.join("centre")
        self.relay.programs = options.relay_programs or sandbox.programs
        self.servers = [self.sender, self.relay, self.centre]
        for server, address in zip(self.servers, [f"{SITE}:7375", f"{SITE}:7374", f"{CENTRE}:7374"], strict=True):
            server.address = address
        with line.at(CENTRE):
            self.centre.start(*store)
        for name in ("orders", "files"):
            mesh.namespace(self.centre, name, "register", "site")
        self.relay.start(f"--mesh-seeds={self.centre.address}", "--gateway-priority=9")
        self.sender.start(f"--mesh-seeds={self.relay.address}")
        eventually(lambda: self.is_confirmed("first"), "the first order")
        self._numbers = itertools.count()

    def is_confirmed(self, key: str) -> bool:
        path = f"/v1/records/orders/{key}?ack=central&wait=30s"
        return self.sender.admin("PUT", path, {"sku": key, "quantity": 1}).status in (200, 201)

    def order(self) -> float | None:
        """The seconds until the centre has acknowledged a new order; None if that takes over 30."""
        start = time.monotonic()
        return time.monotonic() - start if self.is_confirmed(str(next(self._numbers))) else None


def flap(line: Line, options: argparse.Namespace, stop: threading.Event) -> int:
    """Drop all packets periodically, and then reset the connections. Return the number of outages."""
    outages, shape = 0, line.shape
    while options.down and not stop.wait(options.up):
        line.shape = replace(shape, loss=1)
        time.sleep(options.down)
        line.reset_connections()
        line.shape = shape
        outages += 1
    return outages


def take_orders(
    fleet: Fleet, line: Line, options: argparse.Namespace, until: Callable[[float], bool]
) -> dict[str, float | None]:
    """Order at a fixed rate, whatever the delay, so that an outage counts for its whole length."""
    stop, start, sent = threading.Event(), time.monotonic(), line.ip_bytes
    orders: list[Future[float | None]] = []
    with ThreadPoolExecutor(128) as pool:
        outages = pool.submit(flap, line, options, stop)
        try:
            while not until(seconds := time.monotonic() - start):
                orders.append(pool.submit(fleet.order))
                time.sleep(ORDER_INTERVAL)
        finally:
            stop.set()
    delays = sorted(delay for order in orders if (delay := order.result()) is not None)

    def percentile(fraction: float) -> int | None:
        rank = round((len(orders) - 1) * fraction)
        return round(delays[rank] * 1000) if rank < len(delays) else None

    return {
        "seconds": round(seconds, 1),
        "outages": outages.result(),
        "link_mib": round((line.ip_bytes - sent) / 2**20, 2),
        "orders": len(orders),
        "unconfirmed": len(orders) - len(delays),
        "median_ms": percentile(0.5),
        "p90_ms": percentile(0.9),
        "max_ms": percentile(1),
    }


def run(stack: ExitStack, options: argparse.Namespace) -> bool:
    sandbox = stack.enter_context(Sandbox())
    line = Line(Shape(options.kbit, options.rtt, 0, "cubic"))
    store: list[str] = []
    if options.postgres:
        with line.at(CENTRE):
            database = Database(sandbox)
            database.start()
        stack.callback(database.stop)
        store = [f"--store-url={url_of(database)}", "--store-number=1"]
    fleet = Fleet(sandbox, line, options, store)
    content = os.urandom(int(options.mib * 2**20))
    path = f"/v1/files/{options.namespace}/video?site=s1"
    timeout = 300 + 4 * len(content) / (options.kbit * 125)

    without = take_orders(fleet, line, options, lambda seconds: seconds > options.baseline)
    before = {server: reset_peak(server) for server in fleet.servers}

    def transfer() -> None:
        response = fleet.sender.admin("PUT", path, content)
        assert response.status < 300, response.body
        eventually(lambda: fleet.centre.admin("HEAD", path).status == 200, "the file at the centre", timeout)

    with ThreadPoolExecutor(1) as pool:
        arrival = pool.submit(transfer)
        during = take_orders(fleet, line, options, lambda _: arrival.done())
    arrival.result()
    is_intact = fleet.centre.admin("GET", path).body == content
    added = {server.name: round(memory_mib(server, "VmHWM") - before[server], 1) for server in fleet.servers}
    figures = {
        "intact": is_intact,
        "added_mib": added,
        "links_lost": fleet.centre.log.read_text().count("link_ended"),
        "without_file": without,
        "with_file": during,
    }
    print(json.dumps(vars(options) | figures, default=str))
    return is_intact and max(added.values()) < TARGET_MIB


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/bench files", description=__doc__)
    parser.add_argument("--mib", type=float, default=64, help="size of the file")
    parser.add_argument("--kbit", type=float, default=10_000, help="rate in each direction")
    parser.add_argument("--rtt", type=float, default=0.05, help="round trip in seconds")
    parser.add_argument("--up", type=float, default=15, help="seconds between outages")
    parser.add_argument("--down", type=float, default=2, help="seconds of each outage; 0 for a steady link")
    parser.add_argument("--baseline", type=float, default=60, help="seconds of orders without the file")
    parser.add_argument("--namespace", choices=["files", "orders"], default="files", help="where the file goes")
    parser.add_argument("--relay-programs", type=Path, help="directory of another release for the gateway")
    parser.add_argument("--postgres", action="store_true", help="a centre on PostgreSQL; needs that build in BENCH_BIN")
    options = parser.parse_args()
    if min(options.mib, options.kbit, options.up, options.baseline) <= 0 or min(options.rtt, options.down) < 0:
        parser.error("--mib, --kbit, --up and --baseline must be positive, and --rtt and --down at least 0")
    with ExitStack() as stack:
        sys.exit(0 if run(stack, options) else 1)


if __name__ == "__main__":
    main()
