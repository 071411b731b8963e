# SPDX-License-Identifier: Apache-2.0
"""reaper.py COMMAND...: run a command, and then kill every process that it has left behind. This needs no root."""

import ctypes
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

PR_SET_CHILD_SUBREAPER: int = 36


def children() -> Iterator[int]:
    for status in Path("/proc").glob("[0-9]*"):
        try:
            if b"\nPPid:\t%d\n" % os.getpid() in (status / "status").read_bytes():
                yield int(status.name)
        except (FileNotFoundError, ProcessLookupError, PermissionError):  # It has ended, or is another user's.
            continue


def main(command: list[str]) -> int:
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot adopt orphans")
    child = os.posix_spawn(command[0], command, os.environ, setsigdef=[signal.SIGINT])
    # A terminal sends Ctrl-C to the command as well, and a second one would interrupt its clean-up.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # In a session of its own, the whole group gets the signal, because a shell or another reaper would not pass it on.
    target = -os.getpid() if os.getsid(0) == os.getpid() else child
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: os.kill(target, signal.SIGINT))
    while (ended := os.wait())[0] != child:
        pass
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    # The children of a killed orphan are adopted in turn.
    while orphans := list(children()):
        for orphan in orphans:
            os.kill(orphan, signal.SIGKILL)
        os.wait()
    return os.waitstatus_to_exitcode(ended[1])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
