#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A central server under a fleet, on SQLite and PostgreSQL.

Each site is one real engine with its own link, and all run in one other process (meshbench/Crowd.swift). An order is
a commit of its own with 300 bytes, signed before the measurement.

orders    The sites take turns, and keep 512 orders waiting for the centre's acknowledgement.
return    All sites place orders offline, and then dial at once. It ends when the centre has confirmed all.
takeover  On PostgreSQL, the time from killing the lease holder to the first write that its standby accepts.
idle      With --idle, the sites are linked and write nothing.
bulk      With --bulk, an empty centre replicates an import of 300-byte records from one other server.

CPU includes the upkeep of all links and PostgreSQL's processes, but not the standby; memory is the peak of meshd alone
so far. The sites share the machine, and "crowd_cores" says how much of it they took: near 1, they may be the limit.
The last line is one JSON object.
"""

import argparse
import json
import os
import re
import resource
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE, Popen
from threading import Timer

from benchbed import median, poll
from harness import TOP, Mesh, Sandbox, Server, eventually
from harness.pgcluster import Centre, Database, url_of

PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
STORES = ["sqlite", "postgres"]
TIMEOUT_SECONDS = 600
INGESTED = "store_records_ingested_total"
TRANSACTIONS = "store_transactions_total"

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


def bulk(mesh: Mesh, source: Server, store: str, records: int) -> Figures:
    with start(mesh, store, "--mesh-seeds", source.address) as subject:
        # Replication starts with the server, so some records may have arrived already.
        count = records - subject.metric(INGESTED)
        assert count > 0, "--bulk is too small to measure"
        began, cpu = time.monotonic(), subject.cpu_seconds()
        poll(lambda: subject.metric(INGESTED) > records, "the records", interval=0.1)
        return {
            "records_per_s": round(count / (time.monotonic() - began)),
            "cpu_us_per_record": round(1e6 * (subject.cpu_seconds() - cpu) / count, 1),
            "bytes_per_record": round(subject.metric("store_bytes") / records),
            "peak_mib": subject.peak_mib(),
        }


def bulk_figures(stores: list[str], records: int) -> dict[str, Figures]:
    with Sandbox(PROGRAMS) as sandbox:
        mesh = Mesh(sandbox)
        source = mesh.join("source")
        source.start()
        mesh.namespace(source, "rec", "register")
        rows = sandbox.path / "rows.csv"
        # Random values, so that neither the link nor the database gains by compression.
        rows.write_text("key,text\n" + "".join(f"{key:08},{os.urandom(135).hex()}\n" for key in range(records)))
        source.ctl("import", "rec", rows, "--key=key", "--batch=1000")
        return {store: bulk(mesh, source, store, records) for store in stores}


def takeover_seconds(centre: Centre) -> float:
    centre.hosts[0].stop(signal.SIGKILL)
    killed = time.monotonic()
    eventually(lambda: centre.hosts[1].http("PUT", "/v1/records/orders/1", 1).status == 201, "the takeover")
    return round(time.monotonic() - killed, 1)


class Crowd:
    """The process that runs the sites."""

    def __init__(self, host: Server, sites: int) -> None:
        self.host = host
        self.sites = sites

    def expect(self, line: str) -> None:
        process = self.host.process
        assert process.stdout
        watchdog = Timer(TIMEOUT_SECONDS, process.kill)
        watchdog.start()
        try:
            found = process.stdout.readline().decode().strip()
        finally:
            watchdog.cancel()
        assert found == line, f"the sites failed or timed out before '{line}'"

    def run(self, command: str) -> None:
        assert self.host.process.stdin
        self.host.process.stdin.write(f"{command}\n".encode())
        self.expect("done")

    def sign(self, orders: int) -> int:
        """Divide about this many orders evenly among the sites, and return the exact number."""
        each = max(1, orders // self.sites)
        self.run(f"sign {each}")
        return each * self.sites


@contextmanager
def join_crowd(mesh: Mesh, hq: Server, sites: int) -> Iterator[Crowd]:
    host = mesh.join("crowd", "crowd")
    command = [PROGRAMS / "meshbench", "crowd", host.data, mesh.keys, hq.address.rpartition(":")[2], sites]
    with Popen([str(word) for word in command], stdin=PIPE, stdout=PIPE, bufsize=0) as host.process:
        try:
            crowd = Crowd(host, sites)
            crowd.expect(f"linked {sites}")
            yield crowd
        finally:
            host.process.kill()


def idle(subject: Subject, seconds: int) -> Figures:
    time.sleep(75)  # Links back off after a quiet minute.
    cpu = subject.cpu_seconds()
    time.sleep(seconds)
    return {"core_percent": round(100 * (subject.cpu_seconds() - cpu) / seconds, 1), "peak_mib": subject.peak_mib()}


def deliver(subject: Subject, crowd: Crowd, command: str, orders: int) -> Figures:
    """Measure a command of the crowd, which must add exactly this many records to the centre."""
    before = {name: subject.metric(name) for name in (INGESTED, TRANSACTIONS, "store_bytes")}
    cpu = subject.cpu_seconds()
    crowd_cpu = crowd.host.cpu_seconds()
    began = time.monotonic()
    crowd.run(command)
    elapsed = time.monotonic() - began
    figures = {
        "orders": orders,
        "seconds": round(elapsed, 1),
        "orders_per_s": round(orders / elapsed),
        "cpu_us_per_order": round(1e6 * (subject.cpu_seconds() - cpu) / orders),
        "crowd_cores": round((crowd.host.cpu_seconds() - crowd_cpu) / elapsed, 2),
        "peak_mib": subject.peak_mib(),
    }
    added = {name: subject.metric(name) - value for name, value in before.items()}
    assert added[INGESTED] == orders, f"the centre stored {added[INGESTED]} of {orders} orders"
    return figures | {
        "orders_per_transaction": round(orders / added[TRANSACTIONS], 1),
        "bytes_per_order": round(added["store_bytes"] / orders),
    }


def fleet(programs: Path, store: str, sites: int, options: argparse.Namespace) -> Iterator[tuple[str, Figures]]:
    with Sandbox(programs) as sandbox, start(mesh := Mesh(sandbox), store, "--http-rate=0", standbys=1) as subject:
        mesh.namespace(subject.server, "orders", "log", audience="site")
        with join_crowd(mesh, subject.server, sites) as crowd:
            # The first orders create the logs.
            deliver(subject, crowd, "sell", crowd.sign(sites))
            orders = crowd.sign(options.orders)
            if options.idle:
                yield "idle", idle(subject, options.idle)
            yield "orders", deliver(subject, crowd, "sell", orders)
            backlog = crowd.sign(options.backlog)
            crowd.run("leave")
            eventually(lambda: subject.metric("mesh_links") == 0, "the links to close", TIMEOUT_SECONDS)
            yield "return", deliver(subject, crowd, "return", backlog)
            if subject.centre:
                yield "takeover", {"seconds": takeover_seconds(subject.centre)}


def compare(store: str, sites: int, options: argparse.Namespace) -> dict[str, Figures]:
    """Returns the medians of the rounds, in which the builds alternate. Both get the same crowd program."""
    builds = [("", PROGRAMS), *([("_other", options.other)] if options.other else [])]
    rounds: dict[str, list[Figures]] = {}
    for number in range(options.rounds):
        for suffix, programs in reversed(builds) if number % 2 else builds:
            for phase, figures in fleet(programs, store, sites, options):
                name = f"{store}_{sites}_{phase}{suffix}"
                print(name, figures, file=sys.stderr, flush=True)
                rounds.setdefault(name, []).append(figures)
    return {name: {key: median(row[key] for row in rows) for key in rows[0]} for name, rows in rounds.items()}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="tools/bench centre", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--sites", type=int, nargs="*", default=[100, 1000, 5000], help="the sizes of fleet (%(default)s)")
    add("--stores", nargs="+", choices=STORES, default=STORES)
    # Fewer orders would end long before each site has had its anti-entropy round, which is due every 15 s.
    add("--orders", type=int, default=20_000, help="of all sites together (%(default)s)")
    add("--backlog", type=int, default=30_000, help="the offline orders of all sites together (%(default)s)")
    add("--idle", type=int, default=0, help="seconds to measure, such as 60")
    add("--bulk", type=int, default=0, help="records, such as 200000")
    add("--rounds", type=int, default=1, help="with a new centre each (%(default)s)")
    other = os.environ.get("BENCH_OTHER")
    add("--other", type=Path, default=other, metavar="FOLDER", help="meshd and meshctl of a second build")
    return parser.parse_args()


def main() -> None:
    options = parse()
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    results: dict[str, object] = {"load_before": os.getloadavg()[0]}
    if options.bulk:
        results["bulk"] = bulk_figures(options.stores, options.bulk)
    for sites in options.sites:
        for store in options.stores:
            results |= compare(store, sites, options)
    print(json.dumps(results))


if __name__ == "__main__":
    main()
