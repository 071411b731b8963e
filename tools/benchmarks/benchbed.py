# SPDX-License-Identifier: Apache-2.0
"""What the benchmarks share: their servers, CPU and memory from /proc, and their input."""

import os
import re
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server

BIN: Path = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
TICK: int = os.sysconf("SC_CLK_TCK")

Process = subprocess.Popen[bytes]


def cpu_seconds(pid: int) -> float:
    """User and system time of a process, all its threads together."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICK


def memory_mib(pid: int, kind: str = "VmRSS") -> float:
    """What a process has resident; 'VmHWM' is the most that it ever had."""
    return int(re.findall(kind + r":\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def median(values: Iterable[float], digits: int = 3) -> float:
    return round(statistics.median(values), digits)


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


class Bed(Sandbox):
    """A sandbox with a new mesh, by default for the programs in BENCH_BIN."""

    def __init__(self, programs: Path = BIN) -> None:
        super().__init__(programs)
        self.folder = self.path
        self.mesh = Mesh(self, "bench")
        self.servers: dict[str, Server] = {}

    def __exit__(self, *_: object) -> None:
        # A killed nginx would leave its workers running.
        for process in self._processes:
            process.terminate()
        for process in self._processes:
            with suppress(subprocess.TimeoutExpired):
                process.wait(30)
        super().__exit__()

    def start(self, program: str | Path, *arguments: object, log: str = os.devnull) -> Process:
        """Start another program than meshd. A bare name is looked up in PATH."""
        return self.spawn("/usr/bin/env", program, *arguments, log=self.folder / log)

    def end(self, process: Process) -> None:
        process.terminate()
        process.wait(30)

    def meshctl(self, *words: object) -> str:
        return self.run("meshctl", *words, timeout=None).stdout

    def rows(self, count: int) -> Path:
        """A table for 'meshctl import': records of 300 bytes, whose keys are their numbers."""
        path = self.folder / "rows.csv"
        with open(path, "w") as file:
            file.write("key,text\n")
            for number in range(count):
                file.write(f"{number:08d},{number:0270d}\n")
        return path

    def join(self, name: str, site: str, central: bool = False) -> None:
        self.servers[name] = self.mesh.join(name, site, central=central)

    def meshd(self, name: str, http: int, mesh: int, *flags: object) -> Process:
        """Start a server on these ports, and return once it answers."""
        server = self.servers[name]
        server.http_port, server.address = http, f"127.0.0.1:{mesh}"
        server.start("--store-volatile", *flags, wait=False)
        wait_for(f"http://127.0.0.1:{http}/healthz", server.process, server.log)
        return server.process


def wait_for(url: str, process: Process, log: Path) -> None:
    """Polls faster than the harness does, because benchmarks time the start."""
    for _ in range(200):
        if process.poll() is not None:
            sys.exit(f"a server ended: {log.read_text()[-2000:]}")
        try:
            urllib.request.urlopen(url, timeout=1).read()
            return
        except OSError:
            time.sleep(0.05)
    sys.exit(f"nothing answers at {url}")


def poll(probe: Callable[[], object], what: str, interval: float = 0.02) -> None:
    """Like the harness's `eventually`, but at a fixed interval, because benchmarks time the wait."""
    deadline = time.monotonic() + 600
    while time.monotonic() < deadline:
        with suppress(ConnectionError, TimeoutError):
            if probe():
                return
        time.sleep(interval)
    raise RuntimeError(f"waited ten minutes for {what}")


def product_rows(folder: Path, count: int, lowest_price: int = 0, lowest_stock: int = 0) -> Path:
    """A CSV file with five columns, of which `sku` is the key."""
    path = folder / "rows.csv"
    with open(path, "w") as file:
        file.write("sku,name,price,stock,text\n")
        for n in range(count):
            price, stock = lowest_price + n % 9000, lowest_stock + n % 50
            file.write(f'{n:08d},"Jeans, size {n % 60}",{price},{stock},{"long words about it " * 9}\n')
    return path
