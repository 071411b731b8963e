# SPDX-License-Identifier: Apache-2.0
"""Temporary network and mount namespaces for the calling thread, and the threads and processes that it starts."""

import ctypes
import functools
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import chdir, contextmanager

CLONE_FS: int = 0x200
CLONE_NEWNS: int = 0x2_0000
CLONE_NEWNET: int = 0x4000_0000


def _call(function: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")


@functools.cache
def can_isolate() -> bool:
    """Even root may lack the right, as in a container with the default capabilities."""
    probe = ["unshare", "--net", "--mount", "ip", "link", "set", "lo", "up"]
    return bool(shutil.which("unshare")) and subprocess.run(probe, capture_output=True).returncode == 0


@contextmanager
def isolated() -> Iterator[None]:
    """Provide private mounts, and a network whose only interface is loopback, with multicast."""
    # Entering a mount namespace resets the working directory.
    with open("/proc/thread-self/ns/net") as network, open("/proc/thread-self/ns/mnt") as mounts, chdir("."):
        _call("unshare", CLONE_NEWNET | CLONE_NEWNS)
        try:
            subprocess.run("mount --make-rprivate /".split(), check=True)
            subprocess.run("mount --mkdir -t tmpfs tmpfs /run/netns".split(), check=True)
            subprocess.run("ip link set lo up multicast on".split(), check=True)
            yield
        finally:
            # A thread cannot change its mount namespace while it shares its root directory with another thread.
            _call("unshare", CLONE_FS)
            _call("setns", mounts.fileno(), CLONE_NEWNS)
            _call("setns", network.fileno(), CLONE_NEWNET)
