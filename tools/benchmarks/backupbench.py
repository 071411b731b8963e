#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Backup and restore of a database of BENCH_MIB (256) MiB of values, beside 'sqlite3 .backup'.

Also the rate of durable writes while backups run without a pause, as a ratio to the rate without. Windows of
BENCH_SECONDS (4) with and without backups alternate. Exits 1 if a ratio is below 0.8. The last line is one JSON object.
"""

import http.client
import json
import os
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server

MIB = int(os.environ.get("BENCH_MIB", "256"))
SECONDS = float(os.environ.get("BENCH_SECONDS", "4"))
ROUNDS = 3
TARGET_RATIO = 0.8


def fill(server: Server) -> None:
    for batch in range(MIB * 2):
        writes = [{"op": "put", "key": f"{batch}/{number}", "text": os.urandom(512).hex()} for number in range(512)]
        response = server.http("POST", "/v1/batch", {"namespace": "orders", "writes": writes})
        if response.status != 200:
            sys.exit(f"filling failed: {response.body!r}")


def seconds(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return round(time.monotonic() - start, 2)


def write_rate(server: Server, clients: int) -> float:
    end = time.monotonic() + SECONDS

    def write(_: int) -> int:
        count = 0
        with closing(http.client.HTTPConnection("127.0.0.1", server.http_port)) as connection:
            while time.monotonic() < end:
                connection.request("PUT", f"/v1/records/orders/{os.urandom(8).hex()}", b"x" * 200)
                response = connection.getresponse()
                body = response.read()
                if response.status >= 300:
                    sys.exit(f"a write failed: {body!r}")
                count += 1
        return count

    with ThreadPoolExecutor(clients) as pool:
        return sum(pool.map(write, range(clients))) / SECONDS


@contextmanager
def repeated_backups(server: Server, path: Path) -> Iterator[None]:
    stop = threading.Event()

    def repeat() -> None:
        while not stop.is_set():
            server.ctl("backup", path)

    with ThreadPoolExecutor(1) as pool:
        backups = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        backups.result()


def compare_writes(server: Server, clients: int, path: Path) -> dict[str, float]:
    alone, beside = [], []
    for _ in range(ROUNDS):
        alone.append(write_rate(server, clients))
        with repeated_backups(server, path):
            beside.append(write_rate(server, clients))
    without, during = statistics.median(alone), statistics.median(beside)
    return {"without": round(without), "during": round(during), "ratio": round(during / without, 2)}


def main() -> None:
    with Sandbox(Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()) as sandbox:
        mesh = Mesh(sandbox)
        server = mesh.join("centre")
        server.start()
        mesh.namespace(server, "orders", "log")
        fill(server)
        archive, copy, restored = (sandbox.path / name for name in ("centre.backup", "copy.sqlite", "restored"))
        times = {"backup": seconds(lambda: server.ctl("backup", archive))}
        stock = ["sqlite3", str(server.data / "mesh.sqlite"), f".backup {copy}"]
        times["sqlite3_backup"] = seconds(lambda: subprocess.run(stock, check=True))
        times["verify"] = seconds(lambda: server.ctl("restore", archive, "--verify"))
        times["restore"] = seconds(lambda: server.ctl("restore", archive, "--data", restored))
        (restored / "mesh.sqlite").unlink()
        times["restore_sqlite3_copy"] = seconds(lambda: server.ctl("restore", copy, "--data", restored))
        size = round(archive.stat().st_size / 2**20)
        writes = {f"{clients}_clients": compare_writes(server, clients, archive) for clients in (1, 16)}
    print(json.dumps({"backup_mib": size, "seconds": times, "writes_per_second": writes}))
    sys.exit(min(result["ratio"] for result in writes.values()) < TARGET_RATIO)


if __name__ == "__main__":
    main()
