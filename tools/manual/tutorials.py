# SPDX-License-Identifier: Apache-2.0
"""Runs the `console` blocks of pages marked as tutorials, exactly as written. tools/README.md has the rules."""

import os
import re
import select
import subprocess
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from harness import TOP, Sandbox

from . import markdown

_MARK = "<!-- tutorial -->"
_SECONDS = 60
_STEP = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
_FILE = re.compile(r"<!-- file: ([\w.-]+) -->\s*\Z")
_DURATION = r"(?<![\w.])\d+(?:\.\d+)? ?(?:ms|s)\b"
# Replication is asynchronous, so reads are repeated until they succeed. Anything else runs once.
_READ = re.compile(
    r"curl (?!.*(?: -X | -d | --json ))"
    r"|meshctl (?:check|conflicts|export|get|list|peers|query|sites|sql|status|why|\w+ (?:list|status))\b",
    re.DOTALL,
)
# New namespaces give the commands their documented ports, keep all traffic on loopback, hide a server that is
# installed on this host, and end every process together with the shell.
_UNSHARE = ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"]
_ISOLATE = """set -e
PATH=$PATH:/usr/sbin:/sbin ip link set lo up
for folder in /etc/mesh /var/lib/mesh; do [ ! -d $folder ] || mount -t tmpfs none $folder; done
exec bash"""


@dataclass(frozen=True)
class Step:
    command: str
    expected: list[str]
    line: int

    def accepts(self, status: int, output: str) -> bool:
        """Whether the exit status is the documented one, and the expected lines appear in order."""
        documented = re.search(r"# exits (\d+)$", self.command)
        lines = (" ".join(line.split()) for line in output.splitlines())
        return status == (int(documented[1]) if documented else 0) and all(
            any(re.fullmatch(_pattern(expected), line) for line in lines) for expected in self.expected
        )


def _pattern(expected: str) -> str:
    """An ellipsis matches any text, and a duration any duration."""
    pieces = " ".join(expected.split()).split("…")
    return ".*".join(_DURATION.join(map(re.escape, re.split(_DURATION, piece))) for piece in pieces)


def _steps(text: str) -> Iterator[Step]:
    for block in markdown.blocks(text):
        first_line = markdown.line_number(text, block.offset)
        if file := _FILE.search(text, 0, block.offset):
            yield Step(f"cat > {file[1]} <<'END_OF_FILE'\n{block.text}END_OF_FILE", [], first_line)
        elif block.language == "console":
            for match in _STEP.finditer(block.text):
                expected = [line for line in match[2].splitlines() if line.strip()]
                yield Step(match[1], expected, first_line + markdown.line_number(block.text, match.start()))


class Shell:
    """One bash process, so that variables and background jobs last from step to step."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._outputs = sandbox.path / "outputs"
        self._outputs.mkdir()
        self._count = 0
        sandbox.use_default_loopback()
        # Debian's Python comes first, because it has httpx for the client.
        path = f"{sandbox.programs}:/usr/bin:{os.environ['PATH']}"
        self._process = subprocess.Popen(
            [*_UNSHARE, "sh", "-c", _ISOLATE],
            cwd=sandbox.path,
            env=sandbox.env | {"PATH": path, "PYTHONPATH": str(TOP / "Sources/Client/Python"), "no_proxy": "*"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.communicate()

    def run(self, command: str) -> tuple[int, str]:
        """Return a command's exit status and output. A background job keeps writing to its own step's file."""
        assert self._process.stdin and self._process.stdout
        self._count += 1
        output = self._outputs / str(self._count)
        self._process.stdin.write(f"{{ {command}\n}} < /dev/null > {output} 2>&1; echo $?\n".encode())
        if not select.select([self._process.stdout], [], [], _SECONDS)[0]:
            raise TimeoutError(f"no result after {_SECONDS} s")
        if not (status := self._process.stdout.readline()):
            raise BrokenPipeError("the shell ended: a syntax error, or no permission to create namespaces")
        return int(status), output.read_text(errors="replace")


def _run(page: Path) -> str | None:
    """Return a description of the first step that fails."""
    steps = list(_steps(page.read_text()))
    if not steps:
        return f"{page.name}: there are no commands to run"
    with Sandbox() as sandbox, Shell(sandbox) as shell:
        for step in steps:
            deadline = time.monotonic() + (_SECONDS if _READ.match(step.command) else 0)
            try:
                while not step.accepts(*(result := shell.run(step.command))):
                    if time.monotonic() >= deadline:
                        return f"{page.name}:{step.line}: {step.command}\nexited {result[0]} and printed:\n{result[1]}"
                    time.sleep(0.2)
            except OSError as error:
                return f"{page.name}:{step.line}: {step.command}\n{error}"
    print(f"{page.name}: {len(steps)} commands passed")
    return None


def check(pages: Sequence[Path]) -> list[str]:
    """Run the given pages, or else all tutorials."""
    pages = pages or [page for page in markdown.pages(markdown.MANUAL) if _MARK in page.read_text()]
    with ThreadPoolExecutor(2) as pool:
        return [problem for problem in pool.map(_run, pages) if problem]
