# SPDX-License-Identifier: Apache-2.0
"""What running processes consume. A meter adds its totals to `figures` when its block ends."""

import os
import re
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from load import compiled

Figures = dict[str, float]

TRACEPOINTS = {
    "raw_syscalls:sys_enter": "syscalls",
    "syscalls:sys_enter_fsync": "syncs",
    "syscalls:sys_enter_fdatasync": "syncs",
    "sched:sched_switch": "switches",
}


def cpu_seconds(pid: int) -> float:
    """For this process, it includes the commands that it has waited for."""
    if pid == os.getpid():
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return time.process_time() + children.ru_utime + children.ru_stime
    # This is the clock of clock_getcpuclockid(3). /proc counts only hundredths of a second.
    return time.clock_gettime(~pid << 3 | 2)


def device_bytes(pid: int) -> int:
    return int(re.findall(r"^write_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text(), re.MULTILINE)[0])


@contextmanager
def usage(pids: Sequence[int], figures: Figures) -> Iterator[None]:
    """Reads what the kernel counts anyway, so it does not slow the processes."""
    cpu, written = sum(map(cpu_seconds, pids)), sum(map(device_bytes, pids))
    yield
    figures["cpu_us"] = 1e6 * (sum(map(cpu_seconds, pids)) - cpu)
    figures["device_bytes"] = sum(map(device_bytes, pids)) - written


@contextmanager
def perf(pids: Sequence[int], *arguments: str) -> Iterator[None]:
    """Attaches perf for as long as its command runs. The command's first output shows that perf is ready."""
    command = ["perf", *arguments, "--pid", ",".join(map(str, pids)), "--", "sh", "-c", "sleep 0.1; echo; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        if not (process.stdout and process.stdout.readline()):
            raise RuntimeError("perf could not attach; run as root, or pass --no-counts")
        yield
    if process.returncode != 0:
        raise RuntimeError(f"perf exited {process.returncode}")


@contextmanager
def kernel_events(pids: Sequence[int], figures: Figures) -> Iterator[None]:
    with tempfile.NamedTemporaryFile("r") as output:
        with perf(pids, "stat", "-x,", "--output", output.name, "--event", ",".join(TRACEPOINTS)):
            yield
        for count, event in re.findall(r"^([^,\n]+),,([^,]+),", output.read(), re.MULTILINE):
            name = TRACEPOINTS[event]
            # perf counts nothing for processes that never ran.
            figures[name] = figures.get(name, 0) + (0 if count == "<not counted>" else int(count))


class AllocationCounter:
    """Counts for every program that starts with `environment`. Its file is in memory, and adds no device bytes."""

    def __init__(self) -> None:
        self.file = tempfile.NamedTemporaryFile(dir="/dev/shm")
        self.file.truncate(8)
        library = compiled(Path(__file__).with_name("allocations.c"), "-shared", "-fPIC")
        self.environment = {"LD_PRELOAD": str(library), "BENCH_ALLOCATIONS": self.file.name}

    def _read(self) -> int:
        return int.from_bytes(os.pread(self.file.fileno(), 8, 0), sys.byteorder)

    @contextmanager
    def meter(self, figures: Figures) -> Iterator[None]:
        before = self._read()
        yield
        figures["allocations"] = self._read() - before
