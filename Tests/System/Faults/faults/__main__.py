# SPDX-License-Identifier: Apache-2.0
"""Inject one fault per row into a centre and a shop, and compare what arrives with what the servers report."""

import argparse
import json
import math
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from chaos.options import programs
from harness import BIN

from .bed import has_tls
from .row import Result, Row, Target
from .table import ROWS, SAMPLE

COLUMNS = ("order", "price", "release", "reported", "healed", "green", "one link")
EXIT_NOT_RUN = 77
FAILURES_SHOWN = 6
ROW_SECONDS_MAX = 1800
START_SECONDS = 12
"""A row needs most CPU while it starts, so only a few start within this time."""


def parse() -> tuple[argparse.Namespace, list[Row]]:
    parser = argparse.ArgumentParser(prog="Tests/System/Faults/run", description=__doc__)
    add = parser.add_argument
    add("rows", nargs="*", metavar="FAULT[:TARGET]", help="run only these rows (default: all)")
    add("--target", action="append", choices=[t.value for t in Target], help="only rows with this target; repeatable")
    add("--sample", action="store_true", help=f"run only {', '.join(SAMPLE)}")
    add("--list", action="store_true", help="list the rows instead of running them")
    add("--programs", type=Path, default=BIN, metavar="DIR", help="default: $HOLDFAST_BIN or .build/debug")
    add("--jobs", type=int, default=6, metavar="N", help="rows to run at a time (default 6)")
    add("--keep", type=Path, metavar="DIR", help="save the logs and views of failed rows in this new directory")
    options = parser.parse_args()
    wanted = [*options.rows, *(SAMPLE if options.sample else ())]
    if unknown := [word for word in wanted if not any(word in (row.fault, row.name) for row in ROWS)]:
        parser.error(f"no such row: {', '.join(unknown)}; see --list")
    rows = [row for row in ROWS if not wanted or row.fault in wanted or row.name in wanted]
    rows = [row for row in rows if not options.target or row.target in options.target]
    if not rows:
        parser.error("no row has that fault and that target; see --list")
    if options.list:
        return options, rows
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if options.keep and options.keep.exists():
        parser.error(f"--keep: {options.keep} already exists")
    if os.geteuid() != 0:
        parser.error("network namespaces and mounts need root")
    try:
        options.programs = programs(str(options.programs))
    except argparse.ArgumentTypeError as error:
        parser.error(str(error))
    return options, rows


def run_rows(rows: Sequence[Row], options: argparse.Namespace) -> Iterator[tuple[Row, Result]]:
    """Each row runs in a process of its own, which owns its namespaces. Results come as they are ready.

    Linux shares the processors among sessions, so each row has one, like any other mesh that `tools/check` runs.
    """
    stopping, starting = threading.Event(), threading.Semaphore(len(SAMPLE))

    def run(row: Row) -> tuple[Row, Result]:
        starting.acquire()
        timer = threading.Timer(START_SECONDS, starting.release)
        timer.daemon = True
        timer.start()
        keep = [options.keep.resolve() / row.name.replace(":", "-")] if options.keep else []
        command = [sys.executable, "-m", "faults.trial", row.name, options.programs, *keep]
        deadline = time.monotonic() + ROW_SECONDS_MAX
        with subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True
        ) as process:
            while True:
                try:
                    output, errors = process.communicate(timeout=1)
                    break
                except subprocess.TimeoutExpired:
                    if time.monotonic() > deadline + 60:
                        process.kill()
                    elif stopping.is_set() or time.monotonic() > deadline:
                        process.terminate()
        if process.returncode != 0:
            return row, Result(failures=[f"the trial exited {process.returncode}: {errors.strip()}"])
        return row, Result(**json.loads(output))

    pool = ThreadPoolExecutor(options.jobs)
    try:
        for job in as_completed([pool.submit(run, row) for row in rows]):
            yield job.result()
    finally:
        stopping.set()
        pool.shutdown(cancel_futures=True)


def duration(seconds: float | None) -> str:
    return "-" if seconds is None else "never" if math.isinf(seconds) else f"{seconds:.1f} s"


def line(name: str, verdict: str, cells: Sequence[str]) -> str:
    return f"{name:36}{verdict:7}" + "".join(f"{cell:>10}" for cell in cells)


def show(row: Row, result: Result) -> None:
    print(line(row.name, "FAILED" if result.failures else "ok", [duration(result.seconds.get(c)) for c in COLUMNS]))
    for failure in result.failures[:FAILURES_SHOWN]:
        print(f"    {failure}")
    if len(result.failures) > FAILURES_SHOWN:
        print(f"    and {len(result.failures) - FAILURES_SHOWN} more; --keep saves them all")
    sys.stdout.flush()


def summarize(results: Mapping[str, Result], not_run: int) -> int:
    """Returns the number of failed rows."""
    print(f"\nrows: {len(results)}")
    for column in COLUMNS:
        if times := [(result.seconds[column], name) for name, result in results.items() if column in result.seconds]:
            print(f"worst {column}: {duration(max(times)[0])} ({max(times)[1]})")
    print(f"CPU: {sum(result.cpu_seconds for result in results.values()):.0f} s")
    print(f"false greens: {sum(result.false_greens for result in results.values())}")
    print(f"false reds: {sum(result.false_reds for result in results.values())}")
    failed = sum(bool(result.failures) for result in results.values())
    print(f"{len(results) - failed} passed, {failed} failed" + (f", {not_run} not run" if not_run else ""))
    return failed


def main() -> int:
    options, rows = parse()
    if options.list:
        for row in rows:
            print(f"{row.name:36}{row.harm.name.lower():10}{(row.inject.__doc__ or '').splitlines()[0]}")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    not_run = []
    if not has_tls(options.programs):
        print("These programs have no TLS, so the till uses plain HTTP.")
        not_run = [row for row in rows if row.needs_tls]
        rows = [row for row in rows if not row.needs_tls]
    print(line("row", "result", COLUMNS), flush=True)
    for row in not_run:
        print(line(row.name, "not run: it needs TLS", []))
    results = {}
    try:
        for row, result in run_rows(rows, options):
            results[row.name] = result
            show(row, result)
    except KeyboardInterrupt:
        print(f"interrupted after {len(results)} of {len(rows)} rows", file=sys.stderr)
        return 130
    return 1 if summarize(results, len(not_run)) else EXIT_NOT_RUN if not_run else 0


if __name__ == "__main__":
    sys.exit(main())
