# SPDX-License-Identifier: Apache-2.0
"""What the benchmarks share: their servers, CPU and memory from /proc, and third-party clients."""

import os
import re
import shutil
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server
from harness.brokers import NATS_SERVER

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
    """A sandbox with a new mesh, for the programs in BENCH_BIN."""

    def __init__(self) -> None:
        super().__init__(BIN)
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


def wrk(url: str, connections: int, seconds: int, script: Path | None = None) -> tuple[float, int]:
    """Requests a second by wrk, and how many there were."""
    words = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", *(["-s", str(script)] if script else []), url]
    text = subprocess.run(words, capture_output=True, text=True).stdout
    if "Non-2xx" in text or "Requests/sec" not in text:
        sys.exit(f"wrk {url}: {text}")
    rate = float(re.findall(r"Requests/sec:\s+([\d.]+)", text)[0])
    return rate, int(re.findall(r"(\d+) requests in", text)[0])


PUTS = """
local n = 0
local turn = "ROUND"
function request()
  n = n + 1
  return wrk.format("PUT", "/v1/records/rec/w" .. turn .. "-" .. n,
    {["Content-Type"] = "text/plain"}, string.rep("x", 300))
end
"""


INCREMENTS = """
local n = 0
local turn = "ROUND"
function request()
  n = n + 1
  local head = {["Content-Type"] = "application/json", ["Idempotency-Key"] = turn .. "-" .. n}
  return wrk.format("POST", "/v1/records/count/a" .. n % 500 .. "/increment", head, '{"by":-1}')
end
"""


def increments(bed: Bed, server: Process, base: str, flight: int, seconds: int, mark: str) -> tuple[float, float]:
    """Increments of 500 counters of the namespace 'count', each with a name: as puts."""
    script = bed.folder / "increment.lua"
    script.write_text(INCREMENTS.replace("ROUND", mark))
    before = cpu_seconds(server.pid)
    rate, count = wrk(base, flight, seconds, script)
    return rate, 1000 * (cpu_seconds(server.pid) - before) / count


def puts(
    bed: Bed, server: Process, base: str, flight: int, seconds: int, mark: str, again: bool = False
) -> tuple[float, float]:
    """Writes of 300 bytes to the namespace 'rec', so many in flight: how many a second, and CPU milliseconds of each.

    With 'again' each has a name, and there are 500 keys: as increments are."""
    text = PUTS.replace("ROUND", mark)
    if again:
        text = text.replace('rec/w" .. turn .. "-" .. n', 'rec/a" .. n % 500')
        text = text.replace('{["Content-Type"]', '{["Idempotency-Key"] = "p" .. turn .. "-" .. n, ["Content-Type"]')
    script = bed.folder / "put.lua"
    script.write_text(text)
    before = cpu_seconds(server.pid)
    rate, count = wrk(base, flight, seconds, script)
    return rate, 1000 * (cpu_seconds(server.pid) - before) / count


def have(program: str) -> bool:
    return shutil.which(program) is not None


def nats_server() -> Path | None:
    """A virtual environment with nats-py, the client for NATS_SERVER; None if either is missing."""
    venv = TOP / ".build/bench-venv"
    if not list(venv.glob("lib/*/site-packages/nats")):
        subprocess.run([sys.executable, "-m", "venv", venv], check=False, capture_output=True)
        subprocess.run([venv / "bin/pip", "install", "-q", "nats-py"], check=False, capture_output=True)
    return venv if NATS_SERVER.exists() and list(venv.glob("lib/*/site-packages/nats")) else None
