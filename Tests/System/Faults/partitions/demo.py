# SPDX-License-Identifier: Apache-2.0
"""Runs the scenario on PostgreSQL and prints the verdict. Start it with cluster/demo-postgres."""

import argparse
import re
import signal
import sys
import time
import traceback
from contextlib import ExitStack, closing
from pathlib import Path

from harness import Sandbox

from .checker import Observations, violations
from .fleet import Fleet
from .postgres import PostgresStorage
from .scenario import Scenario

PARTITIONS = 4
BEGIN = time.monotonic()


def say(text: str) -> None:
    print(f"[{time.monotonic() - BEGIN:3.0f}s] {text}", flush=True)


def print_shares(seen: Observations, storage: PostgresStorage) -> None:
    print("PARTITION  RANGE      DATABASE   ROWS  LINKS")
    for name, text in seen.ranges.items():
        links = sum(name in linked for linked in seen.links.values())
        print(f"{name:<9}  {text}  {storage.placement[name]:<8}  {seen.held[name].total():>5}  {links:>5}")


def print_logs(sandbox: Sandbox, reason: str) -> None:
    """The end of every log, except those of sites that `reason` does not name."""
    for log in sorted(sandbox.path.glob("*.log")):
        if not log.name.startswith("shop") or log.name.split("-")[0] in re.findall(r"\w+", reason):
            print(f"==> {log.name}", *log.read_text().splitlines()[-20:], sep="\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path)
    parser.add_argument("--sites", type=int, required=True)
    parser.add_argument("--lease", type=int, required=True, help="store.lease")
    parser.add_argument("--pause", type=float, default=0.5, help="seconds between the orders of one shop")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with Sandbox(options.programs) as sandbox, ExitStack() as stack:
        try:
            say("starting two PostgreSQL servers, db1 and db2, and a replica of db2")
            storage = stack.enter_context(closing(PostgresStorage(sandbox, options.lease, say)))
            say(f"starting a centre on SQLite and {options.sites} sites, which take orders until the end")
            seen = Scenario(Fleet(sandbox, storage), options.sites, PARTITIONS, options.pause, say).run()
            print_shares(seen, storage)
            reason = "; ".join(violations(seen))
        except Exception as error:
            traceback.print_exc(file=sys.stdout)
            reason = " ".join(f"{type(error).__name__}: {error}".split())
        if reason:
            print_logs(sandbox, reason)
            print(f"demo-postgres: failed: {reason}")
            return 1
    print(
        f"demo-postgres: ok: {len(seen.acknowledged)} acknowledged orders of {options.sites} sites, once each in"
        f" {len(seen.ranges)} partitions, the feed and meshbridge, {time.monotonic() - BEGIN:.0f} s in all"
    )
    return 0


sys.exit(main())
