#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""How the PostgreSQL source's snapshot grows with its table. The last line is one JSON object."""

import argparse
import json
import statistics
import sys
import time
from contextlib import ExitStack

from bridgebench import SourceBench, peak_rss_mib
from harness import eventually
from harness.brokers import Bridge

RATIO_MAX: float = 11
MEMORY_MAX_MIB: float = 64


def snapshot(bench: SourceBench, bridge: Bridge, writes: int) -> dict[str, float]:
    """The time includes the start of the process."""
    server_cpu = bench.server.cpu_seconds()
    start = time.monotonic()
    bridge.start()
    while "the snapshot is complete" not in (log := bridge.logs[-1].read_text()):
        assert bridge.process.poll() is None and time.monotonic() < start + 1800, log
        time.sleep(0.01)
    figures = {
        "seconds": time.monotonic() - start,
        "meshd_cpu_seconds": bench.server.cpu_seconds() - server_cpu,
        "peak_rss_mib": peak_rss_mib(bridge),
    }
    eventually(lambda: bridge.metric("events_total", "in") == writes, f"{writes} writes")
    assert all(bench.price(row) == "0" for row in range(bench.rows, 0, -997)), "a row has no record"
    bridge.stop()
    return figures


def measure(rows: int) -> dict[str, float]:
    """Copy the table to an empty server, and then compare it with the records, as after a failover."""
    with ExitStack() as stack:
        bench = SourceBench(stack, rows)
        bench.fill()
        bridge = bench.make_bridge()
        figures = snapshot(bench, bridge, writes=rows)
        bridge.settings["sources"]["in"]["snapshot"] = "again"
        figures |= {f"repeat_{name}": value for name, value in snapshot(bench, bridge, writes=0).items()}
    print(rows, figures, file=sys.stderr)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/bench snapshot", description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="of the small table; the large has ten times as many")
    parser.add_argument("--rounds", type=int, default=3, help="a time is their median, and memory their maximum")
    options = parser.parse_args()
    small: int = options.rows
    large: int = 10 * small
    rounds = [{rows: measure(rows) for rows in (small, large)} for _ in range(options.rounds)]
    figures: dict[str, float] = {}
    for rows in (small, large):
        for name in rounds[0][rows]:
            values = [each[rows][name] for each in rounds]
            figures[f"{rows}_{name}"] = max(values) if name.endswith("mib") else statistics.median(values)
    for kind in ("", "repeat_"):
        figures[f"{kind}ratio"] = figures[f"{large}_{kind}seconds"] / figures[f"{small}_{kind}seconds"]
    goals = {name: figures[name] <= RATIO_MAX for name in ("ratio", "repeat_ratio")}
    goals["memory"] = all(value < MEMORY_MAX_MIB for name, value in figures.items() if name.endswith("mib"))
    print(json.dumps({name: round(value, 2) for name, value in figures.items()} | {"goals_met": goals}))


if __name__ == "__main__":
    main()
