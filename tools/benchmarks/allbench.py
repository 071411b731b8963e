#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures everything on the benchmarks page, except the build times, on one build. Run it as root on an idle machine.

Each step has a log in the output folder, and results.json there is rewritten after each. A failed step does not stop
the others, but makes the exit status 1.
"""

import argparse
import hashlib
import json
import os
import platform
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from benchbed import BIN, say
from harness import TOP
from peers import nats_program

PROGRAMS = ["meshd", "meshctl", "meshbench", "meshbridge", "meshsim"]
PLAIN = "deltas query backup idle start fleet fill feeds bridge console centre mesh membership files apply".split()
TEN_YEARS = 'nice -n 19 "$BENCH_BIN/meshsim" --years 10'

# These measure time, and run one after another.
TIMED = {
    "goals": "tools/bench speed shop goals more bulk",
    "catalogue": "tools/bench speed catalogue --rounds 3 --no-counts",
    "recovery": "tools/bench speed recovery",
    "tills-large": "env BENCH_RECORDS=2000000 tools/bench speed tills",
    "growth": "tools/bench speed growth --seconds 4",
    "growth-restarts": "tools/bench speed restarts --seconds 4",
    **{name: f"tools/bench {name}" for name in PLAIN},
    "bundle": "tools/bench bundle",
    "crowd": "tools/bench crowd",
    "snapshot": "tools/bench snapshot",
    "import": "tools/bench import csv xlsx",
    "content": "tools/bench content",
    # The page does not use this step's idle figures, for which one second is too short.
    "big": "env BENCH_SECONDS=1 tools/bench big",
    "rotation": "env BENCH_ROLES=enrol tools/bench rotation",
    "address": "cluster/address",
    "chaos": "cluster/chaos --sales 100000",
    "faults": "Tests/System/Faults/run",
}
# These count bytes or wait for a slow link, and run side by side afterwards.
CONCURRENT = {
    "spaced": "tools/bench speed spaced",
    "wan": "tools/bench wan tcp nats-bulk nats-mixed bulk mixed commit flapping flapping-bulk",
    "wan-idle": "tools/bench wan idle idle-3 metered --kbit 1000 --rtt 0.06 --loss 0 --seconds 1860",
    "wan-nat": "tools/bench wan metered-27s metered-nat-60 metered-nat-30 --kbit 1000 --rtt 0.06 --loss 0"
    " --seconds 960",
    "retention-suspended": f"{TEN_YEARS} --orders 100 --retain 400 --suspend --seed 1",
    "retention-busy": f"{TEN_YEARS} --orders 100 --retain 400 --seed 2",
    "retention-quiet": f'{TEN_YEARS} --seed 1 --seeds "${{BENCH_SEEDS:-20}}"',
}
STEPS = TIMED | CONCURRENT


def output_of(*command: str | Path) -> str:
    return subprocess.run(command, cwd=TOP, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout.strip()


def checksums() -> dict[str, str]:
    return {name: hashlib.sha256((BIN / name).read_bytes()).hexdigest() for name in PROGRAMS}


def conditions() -> dict[str, object]:
    processor = dict(line.split(":", 1) for line in output_of("env", "LC_ALL=C", "lscpu").splitlines() if ":" in line)
    return {
        "started": datetime.now(UTC).isoformat(timespec="seconds"),
        "version": output_of(BIN / "meshd", "--version"),
        "sha256": checksums(),
        "checkout": output_of("git", "describe", "--always", "--dirty"),
        "variables": {name: value for name, value in os.environ.items() if name.startswith("BENCH_")},
        "machine": {
            "processor": processor["Model name"].strip(),
            "cores": len(os.sched_getaffinity(0)),
            "memory_mib": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2**20,
            "kernel": platform.release(),
            "system": platform.freedesktop_os_release()["PRETTY_NAME"],
            "file_system": output_of("findmnt", "--noheadings", "--output=FSTYPE,OPTIONS", "--target=/var/tmp"),
        },
        "nats": output_of(nats_program(), "--version"),
    }


class Step:
    """A running command. `timeout` gives it a process group, and interrupts the group so that labs are removed."""

    def __init__(self, name: str, folder: Path, minutes: float) -> None:
        self.name, self.log = name, folder / f"{name}.log"
        self.start, self.load = time.monotonic(), os.getloadavg()[0]
        programs = dict.fromkeys(("BENCH_BIN", "HOLDFAST_BIN", "LAB_BIN"), str(BIN))
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                f"exec timeout --verbose --signal=INT --kill-after=60 {minutes}m {STEPS[name]}",
                shell=True,
                cwd=TOP,
                env=os.environ | programs,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def result(self) -> dict[str, object]:
        """Includes the last line of output if that is JSON, and otherwise the last lines."""
        result: dict[str, object] = {"command": STEPS[self.name], "status": self.process.returncode}
        result |= {"seconds": round(time.monotonic() - self.start), "load_before": round(self.load, 2)}
        lines = self.log.read_text(errors="replace").splitlines()
        with suppress(IndexError, json.JSONDecodeError):
            return result | {"figures": json.loads(lines[-1])}
        return result | {"output": lines[-20:]}


def as_completed(running: list[Step]) -> Iterator[Step]:
    try:
        while running:
            time.sleep(1)
            for step in [step for step in running if step.process.poll() is not None]:
                running.remove(step)
                yield step
    finally:
        for step in running:
            step.process.send_signal(signal.SIGINT)
            step.process.wait()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tools/bench all", description=__doc__, epilog=f"steps: {' '.join(STEPS)}")
    add = parser.add_argument
    add("steps", nargs="*", default=list(STEPS), metavar="STEP", help="run only these")
    add("--skip", nargs="+", default=[], metavar="STEP")
    add("--out", type=Path, default=TOP / time.strftime(".build/bench/%Y%m%d-%H%M%S"), help="a new folder")
    add("--timeout", type=float, default=240, metavar="MINUTES", help="for each step (default 240)")
    options = parser.parse_args()
    if unknown := {*options.steps, *options.skip} - set(STEPS):
        parser.error(f"unknown step: {', '.join(sorted(unknown))}")
    if missing := [name for name in PROGRAMS if not (BIN / name).exists()]:
        parser.error(f"{BIN} lacks {', '.join(missing)}")
    if options.out.exists():
        parser.error(f"{options.out} exists already")
    return options


def main() -> None:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    names = [name for name in dict.fromkeys(options.steps) if name not in options.skip]
    batches = [[name] for name in names if name in TIMED] + [[name for name in names if name in CONCURRENT]]
    results: dict[str, Mapping[str, object]] = {}
    report = conditions() | {"steps": results}
    options.out.mkdir(parents=True)
    for batch in batches:
        for step in as_completed([Step(name, options.out, options.timeout) for name in batch]):
            result = results[step.name] = step.result()
            say(f"{step.name}: {'FAILED' if result['status'] else 'ok'} after {result['seconds']} s; see {step.log}")
            # The steps install their peers.
            peers = output_of("dpkg-query", "--show", "nats-server", "nginx", "postgresql", "serf", "sqlite3")
            report["packages"] = dict(line.split("\t") for line in peers.splitlines() if "\t" in line)
            (options.out / "results.json").write_text(json.dumps(report, indent=1) + "\n")
        if checksums() != report["sha256"]:
            sys.exit(f"the programs in {BIN} changed during {', '.join(batch)}")
    print(json.dumps(report))
    sys.exit(any(result["status"] for result in results.values()))


if __name__ == "__main__":
    main()
