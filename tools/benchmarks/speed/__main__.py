# SPDX-License-Identifier: Apache-2.0
"""The cost of one operation, beside a peer or a smaller server. The last line is one JSON object."""

import argparse
import json
import os
import resource
import signal
import sys
import time
import traceback
from pathlib import Path

from benchbed import BIN, say

from .cases import CASES, GROUPS
from .rounds import Comparison, Plan, Report


def parse() -> tuple[list[str], Plan]:
    parser = argparse.ArgumentParser(
        prog="tools/bench speed",
        description=__doc__,
        epilog="\n".join(f"{group}: {' '.join(cases)}" for group, cases in GROUPS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("cases", nargs="*", default=["goals"], metavar="CASE", help="a case or a group; the default is goals")
    add("--rounds", type=int, default=os.environ.get("BENCH_ROUNDS", "5"), help="timed rounds; 0 only counts")
    add("--seconds", type=float, default=os.environ.get("BENCH_SECONDS", "1.5"), help="per side and round")
    other = os.environ.get("BENCH_OTHER")
    add("--other", type=Path, default=other, metavar="FOLDER", help="the programs of a second build, as a further side")
    add("--no-peers", action="store_true", help="run only Holdfast")
    add("--no-counts", action="store_true", help="skip the round that counts and checks syncs, which needs root")
    add("--profile", type=Path, metavar="FILE", help="run one more round of one case under perf record")
    add("--call-graph", choices=["fp", "dwarf"], help="record stacks in the profile")
    options = parser.parse_args()
    names = [name for word in options.cases for name in GROUPS.get(word, [word])]
    if unknown := [name for name in names if name not in CASES]:
        parser.error(f"unknown case {unknown[0]}; --help lists them")
    if options.rounds < 0 or not options.seconds > 0:
        parser.error("--rounds must not be negative, and --seconds must be positive")
    if options.profile and (len(names) > 1 or not isinstance(CASES[names[0]], Comparison)):
        parser.error("--profile needs exactly one case that has rounds")
    builds = {"holdfast": BIN} | ({"other": options.other} if options.other else {})
    for folder in builds.values():
        if not (folder / "meshd").exists():
            parser.error(f"{folder} has no meshd")
    return names, Plan(
        builds=builds,
        rounds=options.rounds,
        seconds=options.seconds,
        peers=not options.no_peers,
        counts=not options.no_counts,
        profile=options.profile,
        call_graph=options.call_graph,
    )


def rounded(value: float) -> float:
    return round(value) if abs(value) >= 100 else float(f"{value:.3g}")


def main() -> None:
    names, plan = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    conditions = {"rounds": plan.rounds, "seconds": plan.seconds, "load_before": os.getloadavg()[0]}
    reports: dict[str, Report] = {}
    failures: dict[str, str] = {}
    for name in names:
        start = time.monotonic()
        try:
            report = CASES[name](plan)
        except Exception as error:
            say(f"{name} failed: {traceback.format_exc()}")
            failures[name] = str(error)
            continue
        reports[name] = {side: {key: rounded(value) for key, value in row.items()} for side, row in report.items()}
        say(f"{name} ({time.monotonic() - start:.0f} s)")
        for side, row in reports[name].items():
            say(f"  {side:<25}" + "  ".join(f"{key} {value}" for key, value in row.items()))
    print(json.dumps({**conditions, "cases": reports, "failures": failures}))
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
