# SPDX-License-Identifier: Apache-2.0
"""A temporary directory and the processes started in it."""

import fcntl
import functools
import os
import random
import shutil
import socket
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self, TypeVar

TOP: Path = Path(__file__).resolve().parents[2]
BIN: Path = Path(os.environ.get("HOLDFAST_BIN", TOP / ".build/debug")).resolve()
_RUNNER: str = "holdfastPackageTests.xctest"
# The build that is packaged has no tests.
SWIFT_TESTS: Path = (BIN if (BIN / _RUNNER).exists() else TOP / ".build/debug") / _RUNNER
# Lets tests call loopback without a token. A flag overrides it, but mesh.yaml and the fleet file do not.
OPEN_LOOPBACK: dict[str, str] = {"MESH_HTTP_LOOPBACK": "open"}

T = TypeVar("T")

# Below the kernel's ephemeral range, so an outgoing connection cannot take the port of a stopped server.
# The next 10,000 are the servers' page ports. Browsers refuse port 10080.
_ports: deque[int] = deque(random.SystemRandom().sample(range(10_100, 20_000), 9_900))
_reserved: deque[int] = deque()


@functools.cache
def _reservations() -> int:
    """A process reserves port N by locking byte N of this file. The kernel releases its locks when it ends."""
    return os.open(f"/var/tmp/.holdfast-ports-{os.getuid()}", os.O_CREAT | os.O_RDWR | os.O_NOFOLLOW, 0o600)


def free_port() -> int:
    """Return a loopback port that is free for TCP and UDP and not among the last 1,000 of any running process."""
    reservations = _reservations()
    for _ in range(len(_ports)):
        if len(_reserved) > 1000:
            _ports.append(_reserved.popleft())
            fcntl.lockf(reservations, fcntl.LOCK_UN, 1, _ports[-1])
        port = _ports.popleft()
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                fcntl.lockf(reservations, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
                tcp.bind(("127.0.0.1", port))
                udp.bind(("127.0.0.1", port))
            except OSError:
                fcntl.lockf(reservations, fcntl.LOCK_UN, 1, port)
                _ports.append(port)
                continue
        _reserved.append(port)
        return port
    raise AssertionError("no port is free")


def eventually(probe: Callable[[], T | None], what: str, seconds: float = 60) -> T:
    """Poll until the probe returns a true value. A connection error or a missing socket counts as false."""
    deadline = time.monotonic() + seconds
    while (started := time.monotonic()) < deadline:
        try:
            if result := probe():
                return result
        except (ConnectionError, FileNotFoundError):
            pass
        # A probe that starts a process would otherwise take the processor from the servers that it waits for.
        time.sleep(min(max(0.1, 2 * (time.monotonic() - started)), 0.5))
    raise AssertionError(f"timed out after {seconds} s waiting for {what}")


class Sandbox:
    """Runs programs isolated from the user's contexts, settings and development meshes."""

    def __init__(self, programs: Path = BIN) -> None:
        self.programs = programs.resolve()
        # /tmp may be a tmpfs, which meshd refuses.
        self.path = Path(tempfile.mkdtemp(prefix="holdfast-", dir="/var/tmp"))
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("MESH_")}
        self.env |= {"XDG_CONFIG_HOME": str(self.path / "config"), "TMPDIR": str(self.path)}
        self.env["XDG_CACHE_HOME"] = str(self.path / "cache")
        self.env |= OPEN_LOOPBACK
        self._processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
        # Children of those processes, such as a browser's, may still be writing.
        shutil.rmtree(self.path, ignore_errors=True)

    def use_default_loopback(self) -> None:
        """Leave http.loopback to the default and to the settings of the servers that start from now on."""
        self.env = {name: value for name, value in self.env.items() if name not in OPEN_LOOPBACK}

    def run(
        self,
        program: str | Path,
        *arguments: object,
        check: bool = True,
        env: Mapping[str, str] | None = None,
        timeout: float | None = 120,
    ) -> subprocess.CompletedProcess[str]:
        """Run a program to its end. A relative name is one of the sandbox's programs."""
        command = [str(self.programs / program), *map(str, arguments)]
        result = subprocess.run(
            command,
            cwd=self.path,
            env={**self.env, **(env or {})},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout,
        )
        if check and result.returncode != 0:
            raise AssertionError(f"{' '.join(command)} exited {result.returncode}: {result.stdout}{result.stderr}")
        return result

    def spawn(self, program: str | Path, *arguments: object, log: Path) -> subprocess.Popen[bytes]:
        """Start a program with its output in a new log file. It ends with the sandbox at the latest."""
        command = [str(self.programs / program), *map(str, arguments)]
        with log.open("wb") as output:
            process = subprocess.Popen(
                command, cwd=self.path, env=self.env, stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
        self._processes.append(process)
        return process
