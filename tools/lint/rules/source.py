# SPDX-License-Identifier: Apache-2.0
"""The targets of the package and their Swift files, as the rules see them."""

import json
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

_STRING = re.compile(r'"(?:\\.|[^"\\])*"')

# A line number, from 1, and what is wrong there.
Finding = tuple[int, str]


@dataclass(frozen=True)
class Target:
    """`layer` is the folder under Sources, or "Simulation", "Tests" or "Tools"."""

    name: str
    layer: str
    dependencies: frozenset[str] = frozenset()

    @property
    def is_product_code(self) -> bool:
        """The simulator counts, because what it reports must be as reliable as the server."""
        return self.layer not in ("Tests", "Tools")


@dataclass(frozen=True)
class Source:
    """`path` is relative to the target's folder."""

    target: Target
    path: str
    text: str

    @cached_property
    def lines(self) -> list[str]:
        return self.text.splitlines()

    @cached_property
    def code(self) -> list[str]:
        """The lines without comments and without the contents of string literals."""
        return [line.split("//")[0] for line in self.without_strings]

    @cached_property
    def without_strings(self) -> list[str]:
        lines, is_in_literal = [], False
        for line in self.lines:
            lines.append("" if is_in_literal else _STRING.sub('""', line))
            is_in_literal ^= line.count('"""') % 2 == 1
        return lines

    def matches(self, pattern: re.Pattern[str]) -> Iterator[tuple[int, re.Match[str]]]:
        """Yield the first match in each line of code, with the line's number."""
        for number, line in enumerate(self.code, 1):
            if match := pattern.search(line):
                yield number, match


def _layer(folder: Path) -> str:
    top, group = folder.parts[:2]
    if top == "Sources":
        return group
    if top == "Tests" and group == "Simulation" and folder.name.startswith("Mesh"):
        return group
    return top.capitalize()


def read_targets(top: Path) -> dict[Path, Target]:
    """Ask SwiftPM for the targets, by their folders."""
    command = ["swift", "package", "--scratch-path", ".build/lint/manifest", "dump-package"]
    targets = {}
    for entry in json.loads(subprocess.check_output(command, cwd=top))["targets"]:
        names = frozenset(fields[0] for dependency in entry["dependencies"] for fields in dependency.values())
        targets[top / entry["path"]] = Target(entry["name"], _layer(Path(entry["path"])), names)
    return targets
