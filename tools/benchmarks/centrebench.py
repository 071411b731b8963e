#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A central server on PostgreSQL beside one on SQLite; 'tools/bench centre' calls it.

bulk      An empty centre replicates BENCH_RECORDS records of 300 bytes from another server.
orders    For each count in BENCH_SITES, that many linked sites send orders for BENCH_SECONDS, each in its own commit.
          In a round every site sends one, and the next round starts when the last site's is stored. The default
          spans two anti-entropy intervals; a shorter run may fall between two waves of comparisons.
trading   What each of those sites costs while it sends one order every 5 seconds, for two anti-entropy intervals.
takeover  The time from killing the holder, with the most sites, to the first write that its standby accepts.

CPU includes PostgreSQL's processes; memory is the peak of meshd alone. The last line is one JSON object,
whose "goals" compare PostgreSQL's figures with the project's goals.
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
from subprocess import Popen

from harness import TOP, Mesh, Sandbox, Server, eventually
from harness.pgcluster import Centre, Database, url_of

PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
RECORDS = int(os.environ.get("BENCH_RECORDS", "200000"))
SITES = [int(count) for count in os.environ.get("BENCH_SITES", "100,1000").split(",")]
ORDER_SECONDS = int(os.environ.get("BENCH_SECONDS", "30"))
TRADING_ROUNDS, TRADING_PAUSE = 6, 5
INGESTED = "store_records_ingested_total"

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
        def scrape() -> re.Match[str] | None:
            response = self.server.http("GET", "/metrics")
            if response.status != 200:
                print(f"{self.server.name}: /metrics: {response.body.decode().strip()}", file=sys.stderr)
            return re.search(rf"{name} (\d+)$", response.body.decode(), re.MULTILINE)

        return int(eventually(scrape, name)[1])

    def peak_mib(self) -> float:
        status = Path(f"/proc/{self.server.process.pid}/status").read_text()
        return round(int(status.split("VmHWM:")[1].split()[0]) / 1024, 1)


@contextmanager
def start(mesh: Mesh, store: str, *flags: object, standbys: int = 0) -> Iterator[Subject]:
    server = mesh.join(store)
    if store == "sqlite":
        server.start(*flags)
        yield Subject(server)
        server.stop()
        return
    database = Database(mesh.sandbox)
    database.start()
    centre = Centre(server, url_of(database), standbys=standbys)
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
        # Replication starts with the server, so some records may have arrived already.
        count = RECORDS - subject.metric(INGESTED)
        assert count > 0, "BENCH_RECORDS is too small to measure"
        began, cpu = time.monotonic(), subject.cpu_seconds()
        poll(lambda: subject.metric(INGESTED) > RECORDS, 0.1)
        return {
            "records_per_s": round(count / (time.monotonic() - began)),
            "cpu_us_per_record": round(1e6 * (subject.cpu_seconds() - cpu) / count, 1),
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


def send_round(hq: Server, crowd: Popen[bytes], sites: int, number: int) -> None:
    """Have every site send an order, and wait for the last site's. Polling /metrics would cost more than the orders."""
    crowd.send_signal(signal.SIGUSR1)
    poll(lambda: hq.http("GET", f"/v1/records/orders/o{number}?site=crowd-{sites - 1}").status == 200, 0.01)


def trading_cpu_seconds(subject: Subject, crowd: Popen[bytes], sites: int, first_order: int) -> float:
    """CPU seconds per second."""
    began, cpu = time.monotonic(), subject.cpu_seconds()
    for number in range(TRADING_ROUNDS):
        send_round(subject.server, crowd, sites, first_order + number)
        time.sleep(max(0, began + (number + 1) * TRADING_PAUSE - time.monotonic()))
    return (subject.cpu_seconds() - cpu) / (time.monotonic() - began)


def orders(store: str, sites: int) -> Figures:
    with Sandbox(PROGRAMS) as sandbox, start(mesh := Mesh(sandbox), store, "--http-rate=0", standbys=1) as subject:
        hq, host = subject.server, mesh.join("crowd", "crowd")
        mesh.namespace(hq, "orders", "log", audience="site")
        empty_mib = subject.peak_mib()
        port = hq.address.rpartition(":")[2]
        crowd = sandbox.spawn("meshbench", "crowd", host.data, mesh.keys, port, sites, log=host.log)
        eventually(lambda: f"linked {sites}\n" in host.log.read_text(), f"{sites} links", seconds=300)
        ingested = subject.metric(INGESTED) + sites
        # The first orders create the logs.
        send_round(hq, crowd, sites, 1)
        poll(lambda: subject.metric(INGESTED) >= ingested, 0.1)
        size = subject.metric("store_bytes")
        began, cpu, count = time.monotonic(), subject.cpu_seconds(), 0
        while time.monotonic() - began < ORDER_SECONDS:
            send_round(hq, crowd, sites, count // sites + 2)
            count += sites
        while True:
            elapsed, used = time.monotonic() - began, subject.cpu_seconds() - cpu
            if subject.metric(INGESTED) >= ingested + count:
                break
            assert elapsed < 3 * ORDER_SECONDS, "the centre has not stored every order"
        bytes_per_order = round((subject.metric("store_bytes") - size) / count)
        trading = trading_cpu_seconds(subject, crowd, sites, count // sites + 2)
        figures = {
            "orders": count,
            "orders_per_s": round(count / elapsed),
            "cpu_us_per_order": round(1e6 * used / count, 1),
            "bytes_per_order": bytes_per_order,
            "trading_cpu_us_per_site_s": round(1e6 * trading / sites),
            "peak_mib": subject.peak_mib(),
            "kib_per_site": round(1024 * (subject.peak_mib() - empty_mib) / sites),
        }
        if subject.centre and sites == max(SITES):
            figures["takeover_s"] = takeover_seconds(subject.centre)
        return figures


def measured(name: str, by_store: dict[str, Figures]) -> dict[str, Figures]:
    print(name, by_store, file=sys.stderr, flush=True)
    return by_store


def goals(runs: dict[str, dict[str, Figures]]) -> dict[str, dict[str, float | bool]]:
    def at_least(goal: float, value: float) -> dict[str, float | bool]:
        return {"value": round(value, 2), "at_least": goal, "met": value >= goal}

    def at_most(goal: float, value: float) -> dict[str, float | bool]:
        return {"value": round(value, 2), "at_most": goal, "met": value <= goal}

    def of_sqlite(run: dict[str, Figures], rate: str) -> float:
        return run["postgres"][rate] / run["sqlite"][rate]

    fewest, most = (runs[f"orders_{sites}_sites"] for sites in (min(SITES), max(SITES)))

    def growth(figure: str) -> float:
        return most["postgres"][figure] / fewest["postgres"][figure]

    return {
        "bulk_of_sqlite": at_least(0.4, of_sqlite(runs["bulk"], "records_per_s")),
        "orders_of_sqlite": at_least(0.6, of_sqlite(most, "orders_per_s")),
        "takeover_s": at_most(10, most["postgres"]["takeover_s"]),
        "peak_mib": at_most(512, max(run["postgres"]["peak_mib"] for run in runs.values())),
        # A flat cost per site gives 1.
        "cpu_per_site_most_to_fewest_sites": {"value": round(growth("trading_cpu_us_per_site_s"), 2)},
        "cpu_per_order_most_to_fewest_sites": {"value": round(growth("cpu_us_per_order"), 2)},
    }


def main() -> None:
    load = os.getloadavg()[0]
    runs = {"bulk": measured("bulk", bulk_figures())}
    for sites in SITES:
        name = f"orders_{sites}_sites"
        runs[name] = measured(name, {store: orders(store, sites) for store in ("sqlite", "postgres")})
    print(json.dumps({"load_before": load, **runs, "goals": goals(runs)}))


if __name__ == "__main__":
    main()
