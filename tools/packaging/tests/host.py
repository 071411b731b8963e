# SPDX-License-Identifier: Apache-2.0
"""Commands, checks and network isolation on the machine that runs the package tests."""

import ctypes
import http.client
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]
STARTED = time.monotonic()
# Generous: emulated guests on a busy machine are slow.
TIMEOUT = 300
CLONE_NEWNS, CLONE_NEWNET = 0x2_0000, 0x4000_0000


class Failure(Exception):
    """A failed step, with a message for the person who runs the test."""


def say(text: str) -> None:
    print(f"[{time.monotonic() - STARTED:3.0f}s] {text}", flush=True)


def run(*command: str | Path, stdin: str = "", timeout: int = 1800, label: str = "") -> str:
    """Returns the standard output of a command that must succeed."""
    done = subprocess.run(command, capture_output=True, text=True, input=stdin, timeout=timeout)
    if done.returncode != 0:
        label = label or " ".join(map(str, command))
        raise Failure(f"{label}: exit {done.returncode}\n{done.stdout[-2000:]}{done.stderr}")
    return done.stdout


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(f"{what}: expected {wanted!r:.500}, found {found!r:.500}")


def wait_for(what: str, probe: Callable[[], object], wanted: object = True, seconds: int = TIMEOUT) -> None:
    """Polls until `probe` returns `wanted`. A timeout reports its last result or error."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return expect("last result", probe(), wanted)
        except (Failure, OSError, http.client.HTTPException) as error:
            if time.monotonic() > deadline:
                raise Failure(f"timed out waiting for {what}: {error}") from error
        time.sleep(1)


def get(address: str, path: str, token: str = "", port: int = 7373) -> tuple[int, bytes]:
    with closing(http.client.HTTPConnection(address, port, timeout=60)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
        response = connection.getresponse()
        return response.status, response.read()


def isolate() -> None:
    """Moves this process to an empty network and a private mount table. Both go away with it."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise Failure(f"unshare: {os.strerror(ctypes.get_errno())}")
    run("mount", "--make-rprivate", "/")
    run("mount", "--mkdir", "-t", "tmpfs", "tmpfs", "/run/netns")
    run("ip", "link", "set", "lo", "up")


def add_bridge(name: str, address: str) -> None:
    run("ip", "link", "add", name, "up", "type", "bridge", "mcast_snooping", "0")
    run("ip", "address", "add", f"{address}/24", "dev", name)


def package_of(source: Path, work: Path) -> Path:
    """Returns `source` if it is a package, or packages the programs in that folder."""
    if source.is_dir():
        return Path(run(TOP / "tools/package", "--fast", "--programs", source, "--out", work / "package").strip())
    expect(f"the package in {source}", run("dpkg-deb", "--field", source, "Package").strip(), "holdfast")
    return source.resolve()


@contextmanager
def test_run(name: str, needs: list[str]) -> Iterator[Path]:
    """Installs Debian packages, yields a temporary folder and prints the verdict."""
    if os.geteuid() != 0:
        sys.exit(f"{name}: must run as root")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(f"{name}: terminated"))
    try:
        run(TOP / "cluster/packages", "debootstrap", "iproute2", *needs)
        # /tmp may be a tmpfs, which meshd refuses.
        with tempfile.TemporaryDirectory(prefix=f"holdfast-{name}-", dir="/var/tmp") as work:
            yield Path(work)
    except (Failure, subprocess.TimeoutExpired) as error:
        sys.exit(f"{name}: failed: {error}")
    print(f"{name}: ok in {time.monotonic() - STARTED:.0f} s")
