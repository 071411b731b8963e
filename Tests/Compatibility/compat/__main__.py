# SPDX-License-Identifier: Apache-2.0
"""Check that no released interface has disappeared, or record the interface of a release."""

import argparse
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from harness import BIN, TOP, Sandbox, commands

from . import api, connectors, symbols

RELEASES: Path = TOP / "Tests/Compatibility/Releases"


def read(path: Path) -> set[str]:
    lines = path.read_text().splitlines() if path.exists() else []
    return {line for line in lines if line and not line.startswith("#")}


def promised() -> set[str]:
    return {line for path in RELEASES.glob("*/interface.txt") for line in read(path)}


def broken(released: set[str], current: set[str]) -> Iterator[str]:
    """Released entries that are gone, and arguments that a released command now requires."""
    for line in released - current:
        if line.startswith("swift "):
            owner = " ".join(line.split()[:2])
            if not any(symbols.accepts(other, line) for other in current if other.startswith(owner)):
                yield line
        elif not line.startswith("required "):
            yield line
    for line in current - released:
        kind, *command, _ = line.split()
        if kind == "required" and " ".join(["command", *command]) in released:
            yield line


def record(build: Path) -> None:
    with Sandbox(build) as sandbox:
        probe = api.Probe(sandbox)
        lines = commands.collect(sandbox) | connectors.collect(build) | symbols.collect(build)
        # Keep only the fields of a settled mesh.
        samples: list[set[str]] = []
        for _ in range(3):
            time.sleep(5)
            samples.append(probe.sample())
        print("\n".join(sorted(lines | set.intersection(*samples) | probe.routes(promised()))))


def check() -> int:
    excepted = {line for path in RELEASES.glob("*/exceptions.txt") for line in read(path)}
    sampled = {line for line in promised() - excepted if line.startswith(("json ", "metric "))}
    with Sandbox() as sandbox:
        probe = api.Probe(sandbox)
        current = commands.collect(sandbox) | connectors.collect(BIN) | symbols.collect(BIN) | probe.sample()
        # Some fields appear only after the first ping or report.
        deadline = time.monotonic() + 45
        while not sampled <= current and time.monotonic() < deadline:
            time.sleep(1)
            current |= probe.sample()
        current |= probe.routes(promised())
    failures = sum(not symbols.compiles(source, BIN) for source in RELEASES.glob("*/*.swift"))
    for name in sorted(line.split()[0] for line in read(RELEASES / "list")):
        released = set((RELEASES / name / "interface.txt").read_text().splitlines())
        found, exceptions = set(broken(released, current)), read(RELEASES / name / "exceptions.txt")
        for line in sorted(found ^ exceptions):
            print(f"{name}: {'broken' if line in found else 'needless exception'}: {line}")
            failures += 1
        print(f"{name}: {len(released)} entries, {len(found - exceptions)} broken, {len(exceptions)} exceptions")
    return 1 if failures else 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="Tests/Compatibility/run", description=__doc__)
    parser.add_argument("--record", type=Path, metavar="BUILD", help="print the interface of this build directory")
    build: Path | None = parser.parse_args().record
    if build is None:
        return check()
    record(build.resolve())
    return 0


if __name__ == "__main__":
    sys.exit(main())
