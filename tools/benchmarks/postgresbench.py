#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Costs of the PostgreSQL store that must not grow, at one and ten times a size; 'tools/bench postgres' calls it.

snapshot  PostgreSQL's buffer accesses and CPU per write under an open snapshot, after BENCH_WRITES writes and
          ten times as many: for orders written at the centre, orders from a shop, and increments of one counter.
takeover  The first SQL statement after a takeover, with BENCH_RECORDS indexed orders and ten times as many.

Each result is one line of JSON.
"""

import json
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import TOP, Mesh, Sandbox, Server, eventually
from harness.pgcluster import Centre, Database, url_of

PROGRAMS = Path(os.environ.get("BENCH_BIN", TOP / ".build/release")).resolve()
WRITES = int(os.environ.get("BENCH_WRITES", "1000"))
RECORDS = int(os.environ.get("BENCH_RECORDS", "20000"))
SAMPLE, BATCH = 200, 100


@contextmanager
def running_centre(standbys: int) -> Iterator[tuple[Mesh, Database, Centre]]:
    with Sandbox(PROGRAMS) as sandbox:
        mesh, database = Mesh(sandbox), Database(sandbox)
        database.start()
        try:
            database.count_statements()
            centre = Centre(mesh.join("hq"), url_of(database), standbys=standbys)
            centre.start("--http-rate=0")
            mesh.namespace(centre.hosts[0], "orders", "log", audience="site")
            mesh.namespace(centre.hosts[0], "stock", "counter")
            yield mesh, database, centre
        finally:
            database.stop()


def write(server: Server, workload: str, numbers: range) -> None:
    for number in numbers:
        if workload == "counter":
            response = server.http("POST", "/v1/records/stock/a/increment", {"by": 1}, {"Idempotency-Key": str(number)})
        else:
            response = server.http("PUT", f"/v1/records/orders/{number}?ack=central", {"total": number})
        assert response.status in (200, 201, 202), response.body


def snapshot(workload: str) -> None:
    with running_centre(standbys=0) as (mesh, database, centre):
        server = centre.hosts[0]
        if workload == "shop":
            server = mesh.join("shop", "s1")
            server.start("--mesh-seeds", centre.seeds, "--http-rate=0")
            eventually(lambda: server.http("GET", "/v1/records/orders").status == 200, "the namespace")

        def cost(start: int, end: int) -> dict[str, float]:
            write(server, workload, range(start, end - SAMPLE))
            before, cpu = database.buffer_accesses(), database.cpu_seconds()
            write(server, workload, range(end - SAMPLE, end))
            cpu_ms = round((database.cpu_seconds() - cpu) * 1000 / SAMPLE, 1)
            return {"buffers": round((database.buffer_accesses() - before) / SAMPLE), "cpu_ms": cpu_ms}

        figures = {"no snapshot": cost(-WRITES, 0)}
        with database.transaction("LOCK holdfast.version IN ACCESS SHARE MODE"):
            for start, end in [(0, WRITES), (WRITES, 10 * WRITES)]:
                figures[f"after {end}"] = cost(start, end)
        print(json.dumps({"workload": workload, **figures}), flush=True)


def count_orders(server: Server, expected: int) -> int:
    """Return how often the statement was refused."""
    refusals = 0
    while (response := server.admin("POST", "/v1/sql", {"sql": "SELECT count(*) FROM orders"})).status == 503:
        refusals += 1
    assert response.json()["rows"] == [[expected]], response.body
    return refusals


def takeover(records: int) -> None:
    with running_centre(standbys=1) as (_, _, centre):
        first, second = centre.hosts
        assert first.admin("PUT", "/v1/indexes/orders", {"fields": ["total"]}).status == 200
        for start in range(0, records, BATCH):
            numbers = range(start, min(start + BATCH, records))
            writes = [{"op": "put", "key": str(number), "value": {"total": number}} for number in numbers]
            assert first.http("POST", "/v1/batch", {"namespace": "orders", "writes": writes}).status == 200
        count_orders(first, records)
        first.stop(signal.SIGKILL)
        centre.holder()
        began, cpu = time.monotonic(), second.cpu_seconds()
        refusals = count_orders(second, records)
        costs = {"seconds": round(time.monotonic() - began, 2), "cpu_seconds": round(second.cpu_seconds() - cpu, 2)}
        print(json.dumps({"records": records, "refusals": refusals, **costs}), flush=True)


def main(parts: list[str]) -> None:
    if "snapshot" in parts:
        for workload in ("centre", "shop", "counter"):
            snapshot(workload)
    if "takeover" in parts:
        for records in (RECORDS, 10 * RECORDS):
            takeover(records)


if __name__ == "__main__":
    main(sys.argv[1:] or ["snapshot", "takeover"])
