#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A central server on PostgreSQL beside one on SQLite; 'tools/bench centre' calls it.

bulk      An empty centre replicates BENCH_RECORDS records of 300 bytes from another server.
orders    For each count in BENCH_SITES, that many linked sites send BENCH_ORDERS orders in all, each in its own
          commit. In a round every site sends one, and the next round starts when the centre has stored them.
takeover  The time from killing the holder, with the most sites, to the first write that its standby accepts.

CPU includes PostgreSQL's processes; memory is the peak of meshd alone. The last line is one JSON object.
"""

import json
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server, eventually
from pgcluster import Centre, Database, url_of

PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
RECORDS = int(os.environ.get("BENCH_RECORDS", "200000"))
ORDERS = int(os.environ.get("BENCH_ORDERS", "10000"))
SITES = [int(count) for count in os.environ.get("BENCH_SITES", "100,1000").split(",")]

Figures = dict[str, float]


@dataclass
class Subject:
    """The centre that is measured. On SQLite it has no database server."""

    server: Server
    database: Database | None = None
    centre: Centre | None = None

    def cpu_seconds(self) -> float:
        return self.server.cpu_seconds() + (self.database.cpu_seconds() if self.database else 0)

    def metric(self, name: str) -> int:
        found = re.search(rf"{name} (\d+)$", self.server.http("GET", "/metrics").body.decode(), re.MULTILINE)
        assert found, name
        return int(found[1])

    def peak_mib(self) -> float:
        status = Path(f"/proc/{self.server.process.pid}/status").read_text()
        return round(int(status.split("VmHWM:")[1].split()[0]) / 1024, 1)


@contextmanager
def start(mesh: Mesh, store: str, *flags: object) -> Iterator[Subject]:
    server = mesh.join(store)
    if store == "sqlite":
        server.start(*flags)
        yield Subject(server)
        server.stop()
        return
    database = Database(mesh.sandbox)
    database.start()
    centre = Centre(server, url_of(database))
    centre.start(*flags)
    try:
        yield Subject(server, database, centre)
    finally:
        database.stop()


def poll(is_done: Callable[[], bool], interval: float) -> None:
    deadline = time.monotonic() + 600
    while not is_done():
        assert time.monotonic() < deadline, "no result after ten minutes"
        time.sleep(interval)


def bulk(mesh: Mesh, source: Server, store: str) -> Figures:
    with start(mesh, store, "--mesh-seeds", source.address) as subject:
        began, cpu = time.monotonic(), subject.cpu_seconds()
        poll(lambda: subject.metric("store_records_ingested_total") > RECORDS, 0.1)
        return {
            "records_per_s": round(RECORDS / (time.monotonic() - began)),
            "cpu_us_per_record": round(1e6 * (subject.cpu_seconds() - cpu) / RECORDS, 1),
            "bytes_per_record": round(subject.metric("store_bytes") / RECORDS),
            "peak_mib": subject.peak_mib(),
        }


def bulk_figures() -> dict[str, Figures]:
    with Sandbox(PROGRAMS) as sandbox:
        mesh = Mesh(sandbox)
        source = mesh.join("source")
        source.start()
        mesh.namespace(source, "rec", "register")
        rows = sandbox.path / "rows.csv"
        # Random values, so that neither the link nor the database gains by compression.
        rows.write_text("key,text\n" + "".join(f"{key:08},{os.urandom(135).hex()}\n" for key in range(RECORDS)))
        source.ctl("import", "rec", rows, "--key=key", "--batch=1000")
        return {store: bulk(mesh, source, store) for store in ("sqlite", "postgres")}


def takeover_seconds(centre: Centre) -> float:
    centre.hosts[0].stop(signal.SIGKILL)
    killed = time.monotonic()
    eventually(lambda: centre.hosts[1].http("PUT", "/v1/records/orders/1", 1).status == 201, "the takeover")
    return round(time.monotonic() - killed, 1)


def orders(store: str, sites: int) -> Figures:
    with Sandbox(PROGRAMS) as sandbox, start(mesh := Mesh(sandbox), store, "--http-rate=0") as subject:
        hq, host = subject.server, mesh.join("crowd", "crowd")
        mesh.namespace(hq, "orders", "log", audience="site")
        port = hq.address.rpartition(":")[2]
        crowd = sandbox.spawn("meshbench", "crowd", host.data, mesh.keys, port, sites, log=host.log)
        eventually(lambda: f"linked {sites}\n" in host.log.read_text(), f"{sites} links", seconds=900)
        ingested = subject.metric("store_records_ingested_total")

        def run_round() -> None:
            nonlocal ingested
            ingested += sites
            crowd.send_signal(signal.SIGUSR1)
            poll(lambda: subject.metric("store_records_ingested_total") >= ingested, sites / 10_000)

        # The first orders create the logs.
        run_round()
        rounds = max(1, ORDERS // sites)
        began, cpu, size = time.monotonic(), subject.cpu_seconds(), subject.metric("store_bytes")
        for _ in range(rounds):
            run_round()
        count = rounds * sites
        figures = {
            "orders_per_s": round(count / (time.monotonic() - began)),
            "cpu_us_per_order": round(1e6 * (subject.cpu_seconds() - cpu) / count, 1),
            "bytes_per_order": round((subject.metric("store_bytes") - size) / count),
            "peak_mib": subject.peak_mib(),
        }
        if subject.centre and sites == max(SITES):
            figures["takeover_s"] = takeover_seconds(subject.centre)
        return figures


def compared(name: str, by_store: dict[str, Figures], rate: str) -> dict[str, object]:
    print(name, by_store, file=sys.stderr, flush=True)
    return {**by_store, "ratio": round(by_store["postgres"][rate] / by_store["sqlite"][rate], 2)}


def main() -> None:
    result: dict[str, object] = {"load_before": os.getloadavg()[0]}
    result["bulk"] = compared("bulk", bulk_figures(), "records_per_s")
    for sites in SITES:
        name = f"orders_{sites}_sites"
        result[name] = compared(name, {store: orders(store, sites) for store in ("sqlite", "postgres")}, "orders_per_s")
    print(json.dumps(result))


if __name__ == "__main__":
    main()
