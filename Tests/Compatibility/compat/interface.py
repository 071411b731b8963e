# SPDX-License-Identifier: Apache-2.0
"""An interface is a set of lines, one for each thing that a program may depend on."""

import time
from collections.abc import Iterator
from pathlib import Path

from harness import TOP, Sandbox, commands

from . import api, clients, connectors, documents, symbols
from .released import RELEASES


def read(pattern: str) -> set[str]:
    """The entries of the files in Releases that match a pattern."""
    lines = (line for path in RELEASES.glob(pattern) for line in path.read_text().splitlines())
    return {line for line in lines if line and not line.startswith("#")}


def broken(released: set[str], current: set[str]) -> Iterator[str]:
    """Released entries that are gone, and arguments that a released command or function now requires."""
    # A released type may have become an alias, whose target must then offer all of its members.
    aliases = symbols.aliases(current - released)
    for line in released - current:
        if line.startswith("swift "):
            wanted = symbols.resolve(line, aliases)
            owner = " ".join(wanted.split()[:2])
            if not any(symbols.accepts(other, wanted) for other in current if other.startswith(owner)):
                yield line
        elif not line.startswith("required "):
            yield line
    for line in current - released:
        owner = " ".join(line.split()[1:-1])
        if line.startswith("required ") and {owner, f"command {owner}"} & released:
            yield line


def _declared(sandbox: Sandbox, source: Path) -> set[str]:
    programs = commands.collect(sandbox) | connectors.collect(sandbox.programs)
    return programs | symbols.collect(sandbox.programs) | clients.collect(sandbox, source) | documents.collect(source)


def settled(sandbox: Sandbox, source: Path) -> set[str]:
    """The interface to record, which omits the fields that a mesh shows only at times."""
    probe = api.Probe(sandbox)
    lines = _declared(sandbox, source)
    samples: list[set[str]] = []
    for _ in range(3):
        time.sleep(5)
        samples.append(probe.sample())
    return lines | set.intersection(*samples) | probe.routes(read("*/interface.txt"))


def current(sandbox: Sandbox) -> set[str]:
    """The interface of this tree and of the sandbox's programs."""
    promised = read("*/interface.txt")
    sampled = {line for line in promised - read("*/exceptions.txt") if line.startswith(("json ", "metric "))}
    probe = api.Probe(sandbox)
    lines = _declared(sandbox, TOP) | probe.sample()
    # Some fields appear only after the first ping or report.
    deadline = time.monotonic() + 45
    while not sampled <= lines and time.monotonic() < deadline:
        time.sleep(1)
        lines |= probe.sample()
    return lines | probe.routes(promised)
